package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"
)

// runSyscallBaseline measures a lower bound for any server: loops that make only the necessary
// system calls and never touch the data. The difference from a real server is that server's own
// overhead.
func runSyscallBaseline(_ context.Context, args []string) error {
	flags := pflag.NewFlagSet("speed floor", pflag.ContinueOnError)
	dir := flags.String("dir", "/dev/shm", "`DIRECTORY` for the bytes that are stored")
	rounds := flags.Int("rounds", 5, "how often; the medians are printed")
	if err := flags.Parse(args); err != nil {
		return err
	}
	for _, f := range []struct {
		what string
		run  func(dir string) (used, took time.Duration, err error)
	}{
		{"us of the server for a call of 150 bytes and its answer of 250, 64 connections with one each", measureTCPEcho},
		{"ms of the nodes for 1 GiB that three store and two of them forward", measureWritePipeline},
		{"ms of the server for 1 GiB that a client reads", measureSendfile},
	} {
		var used, took []float64
		for range *rounds {
			cpu, elapsed, err := f.run(*dir)
			if err != nil {
				return err
			}
			used, took = append(used, cpu.Seconds()), append(took, elapsed.Seconds())
		}
		fmt.Printf("%8.1f %s; elapsed %.2f s\n", median(used)*1e3, f.what, median(took))
	}
	return nil
}

// newTCPPair returns both ends of a loopback TCP connection as blocking file descriptors.
func newTCPPair() (client, server int, err error) {
	l, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, 0, err
	}
	defer unix.Close(l)
	if err := errors.Join(unix.Bind(l, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}), unix.Listen(l, 1)); err != nil {
		return 0, 0, err
	}
	at, err := unix.Getsockname(l)
	if err != nil {
		return 0, 0, err
	}
	if client, err = unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0); err != nil {
		return 0, 0, err
	}
	if err := unix.Connect(client, at); err != nil {
		return 0, 0, err
	}
	if server, _, err = unix.Accept4(l, unix.SOCK_CLOEXEC); err != nil {
		return 0, 0, err
	}
	for _, fd := range []int{client, server} {
		err = errors.Join(err, unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1))
	}
	return client, server, err
}

// threadGroup runs functions, each on its own OS thread. It sums the CPU time of those that the
// caller asks to have measured.
type threadGroup struct {
	sync.WaitGroup
	begun time.Time

	mu      sync.Mutex
	cpuTime time.Duration
	err     error
}

func (t *threadGroup) startOnOwnThread(countCPUTime bool, fn func() error) {
	if t.begun.IsZero() {
		t.begun = time.Now()
	}
	t.Go(func() {
		runtime.LockOSThread()        // the OS thread stays locked, so it exits when fn returns
		var before, after unix.Rusage // subtract the CPU time that the thread had used before fn
		err := unix.Getrusage(unix.RUSAGE_THREAD, &before)
		err = errors.Join(err, fn(), unix.Getrusage(unix.RUSAGE_THREAD, &after))
		t.mu.Lock()
		defer t.mu.Unlock()
		t.err = errors.Join(t.err, err)
		if countCPUTime {
			t.cpuTime += time.Duration(after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano())
		}
	})
}

func (t *threadGroup) waitAndSumCPUTime() (cpuTime, elapsed time.Duration, err error) {
	t.Wait()
	return t.cpuTime, time.Since(t.begun), t.err
}

// measureTCPEcho returns an echo server's CPU time per 1000 calls, so 1 ms means 1 µs per call.
func measureTCPEcho(string) (cpuTime, elapsed time.Duration, err error) {
	const connections, calls = 64, 2000
	poll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return 0, 0, err
	}
	defer unix.Close(poll)
	var t threadGroup
	for range connections {
		client, server, err := newTCPPair()
		if err != nil {
			return 0, 0, err
		}
		if err := unix.EpollCtl(poll, unix.EPOLL_CTL_ADD, server, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(server)}); err != nil {
			return 0, 0, err
		}
		t.startOnOwnThread(false, func() error {
			defer unix.Close(client)
			b := make([]byte, 250)
			for range calls {
				if _, err := unix.Write(client, b[:150]); err != nil {
					return err
				}
				if _, err := unix.Read(client, b); err != nil {
					return err
				}
			}
			return nil
		})
	}
	t.startOnOwnThread(true, func() error {
		events, b := make([]unix.EpollEvent, connections), make([]byte, 250)
		for open := connections; open > 0; {
			n, err := unix.EpollWait(poll, events, -1)
			if err != nil && !errors.Is(err, unix.EINTR) {
				return err
			}
			for _, e := range events[:max(n, 0)] {
				got, err := unix.Read(int(e.Fd), b)
				if got > 0 {
					_, err = unix.Write(int(e.Fd), b)
				} else {
					open--
					err = errors.Join(err, unix.Close(int(e.Fd)))
				}
				if err != nil {
					return err
				}
			}
		}
		return nil
	})
	cpuTime, elapsed, err = t.waitAndSumCPUTime()
	return cpuTime * 1000 / (connections * calls), elapsed, err
}

const baselineBytes = 1 << 30

// sendZeros writes baselineBytes zeros to a connection in packet-sized chunks, and closes it.
func sendZeros(fd int) error {
	defer unix.Close(fd)
	b := make([]byte, 64<<10)
	for range baselineBytes / len(b) {
		if err := writeAll(fd, b); err != nil {
			return err
		}
	}
	return nil
}

func writeAll(fd int, b []byte) error {
	for len(b) > 0 {
		n, err := unix.Write(fd, b)
		if err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// readUntilEOF reads a socket until EOF and passes each chunk to the callback.
func readUntilEOF(fd int, onChunk func([]byte) error) error {
	defer unix.Close(fd)
	b := make([]byte, 512<<10)
	for {
		n, err := unix.Read(fd, b)
		if n <= 0 || err != nil {
			return err
		}
		if err := onChunk(b[:n]); err != nil {
			return err
		}
	}
}

func measureWritePipeline(dir string) (cpuTime, elapsed time.Duration, err error) {
	var t threadGroup
	client, from, err := newTCPPair()
	if err != nil {
		return 0, 0, err
	}
	t.startOnOwnThread(false, func() error { return sendZeros(client) })
	for i := range 3 {
		f, err := os.CreateTemp(dir, "floor")
		if err != nil {
			return 0, 0, err
		}
		defer os.Remove(f.Name())
		defer f.Close()
		up := from
		down := -1
		next := -1
		if i < 2 {
			if down, next, err = newTCPPair(); err != nil {
				return 0, 0, err
			}
		}
		from = next
		t.startOnOwnThread(true, func() error {
			if down >= 0 {
				defer unix.Close(down)
			}
			return readUntilEOF(up, func(b []byte) error {
				if down >= 0 {
					if err := writeAll(down, b); err != nil {
						return err
					}
				}
				_, err := f.Write(b)
				return err
			})
		})
	}
	return t.waitAndSumCPUTime()
}

func measureSendfile(dir string) (cpuTime, elapsed time.Duration, err error) {
	name := filepath.Join(dir, fmt.Sprintf("floor%d", os.Getpid()))
	if err := os.WriteFile(name, slices.Repeat([]byte{1}, baselineBytes), 0o600); err != nil {
		return 0, 0, err
	}
	defer os.Remove(name)
	f, err := os.Open(name)
	if err != nil {
		return 0, 0, err
	}
	defer f.Close()
	client, server, err := newTCPPair()
	if err != nil {
		return 0, 0, err
	}
	var t threadGroup
	t.startOnOwnThread(false, func() error { return readUntilEOF(client, func([]byte) error { return nil }) })
	t.startOnOwnThread(true, func() error {
		defer unix.Close(server)
		for left := baselineBytes; left > 0; {
			n, err := unix.Sendfile(server, int(f.Fd()), nil, min(left, 128<<10))
			if err != nil {
				return err
			}
			left -= n
		}
		return nil
	})
	return t.waitAndSumCPUTime()
}
