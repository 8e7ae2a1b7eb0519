package node

import "sync"

// Termination notifies a server's owner that the server has stopped. The owner then calls Close.
type Termination struct {
	once sync.Once
	done chan struct{}
	err  error // set before done is closed
}

// NewTermination returns a Termination that has not been signaled.
func NewTermination() *Termination { return &Termination{done: make(chan struct{})} }

// Signal records err, which is nil after a normal Close, and closes the Done channel. Only the
// first call has any effect.
func (t *Termination) Signal(err error) {
	t.once.Do(func() {
		t.err = err
		close(t.done)
	})
}

// Done returns a channel that is closed when the server fails or is closed.
func (t *Termination) Done() <-chan struct{} { return t.done }

// Err returns the error that stopped the server, or nil while it runs or after a normal Close.
func (t *Termination) Err() error {
	select {
	case <-t.done:
		return t.err
	default:
		return nil
	}
}
