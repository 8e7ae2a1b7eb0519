package node

import (
	"errors"
	"sync"
	"time"

	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// LiveSettings describes the settings that can be reconfigured at run time. It may be nil.
type LiveSettings struct {
	Names []string // names of the reconfigurable settings, in display order
	// Reload rereads the configuration, applies the settings that changed and returns the results.
	// It may be slow, and is never called concurrently.
	Reload func() []SettingChange
}

// SettingChange is the result of reconfiguring one setting.
type SettingChange struct {
	Name, Old, New string
	Err            error // why the change failed and the old value remains in effect
}

// Reconfigurer implements dfsadmin -reconfig, like Hadoop's ReconfigurableBase.
type Reconfigurer struct {
	live *LiveSettings
	wg   sync.WaitGroup

	mu             sync.Mutex
	started, ended time.Time // times of the last reconfiguration; ended is zero while it runs
	changes        []SettingChange
	closed         bool
}

// NewReconfigurer returns a Reconfigurer for the given settings.
func NewReconfigurer(live *LiveSettings) *Reconfigurer { return &Reconfigurer{live: live} }

// Close waits for a running reconfiguration and rejects new ones.
func (r *Reconfigurer) Close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.wg.Wait()
}

// RPCMethods returns the methods of ReconfigurationProtocol.
func (r *Reconfigurer) RPCMethods() hadooprpc.Methods {
	return hadooprpc.Methods{
		"listReconfigurableProperties": hdfsrpc.InlineMethod(hadooprpc.Superuser, r.listProperties),
		"getReconfigurationStatus":     hdfsrpc.InlineMethod(hadooprpc.Superuser, r.getReconfigurationStatus),
		"startReconfiguration":         hdfsrpc.InlineMethod(hadooprpc.Superuser, r.startReconfiguration),
	}
}

func (r *Reconfigurer) listProperties(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	resp := new(hdfspb.ListReconfigurablePropertiesResponse)
	if r.live != nil {
		resp.Name = r.live.Names
	}
	return resp, nil
}

func (r *Reconfigurer) startReconfiguration(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	switch {
	case r.closed:
		return nil, errors.New("The server is stopped.")
	case r.live == nil:
		return nil, errors.New("This server was not started from a configuration that could be reloaded.")
	case !r.started.IsZero() && r.ended.IsZero():
		return nil, errors.New("Another reconfiguration task is running.")
	}

	r.started = time.Now()
	r.ended = time.Time{}
	r.changes = nil
	r.wg.Go(func() {
		changes := r.live.Reload()
		r.mu.Lock()
		defer r.mu.Unlock()
		r.ended, r.changes = time.Now(), changes
	})
	return hdfsrpc.Empty, nil
}

func (r *Reconfigurer) getReconfigurationStatus(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	resp := &hdfspb.GetReconfigurationStatusResponse{StartTime: new(int64)}
	if r.started.IsZero() {
		return resp, nil
	}

	*resp.StartTime = r.started.UnixMilli()
	if !r.ended.IsZero() {
		resp.EndTime = new(r.ended.UnixMilli())
	}
	for _, c := range r.changes {
		change := &hdfspb.ConfigChange{Name: &c.Name, OldValue: &c.Old, NewValue: &c.New}
		if c.Err != nil {
			change.ErrorMessage = new(c.Err.Error())
		}
		resp.Changes = append(resp.Changes, change)
	}
	return resp, nil
}
