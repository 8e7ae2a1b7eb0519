package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"sync"
	"time"

	"redoubt/client"
	"redoubt/dfs"
)

// Dir is an existing directory whose files use one redundancy scheme.
type Dir struct {
	Path        string
	Scheme      string // redundancy scheme's name, copied into Ack and Result
	Striped     bool   // whether the directory has an erasure coding policy
	Replication int    // replication factor of new files; 0 means the cluster's default
	// MaxReplication and Replication are the highest and lowest replication factors that an
	// operation may set. If either is 0, a file's factor is never changed.
	MaxReplication int
}

// The subdirectories that Setup creates in each Dir.
const (
	filesDir    = "files"    // files that the oracle tracks; snapshottable
	contestsDir = "contests" // files that several clients race on
	markersDir  = "markers"  // directories created to detect stale NameNode reads
	attackerDir = "attacker" // files of the malicious user
)

// Config configures a Workload.
type Config struct {
	Dirs      []Dir
	BlockSize int64 // block size of new files; files have up to a few blocks
	// ClientConfig returns the configuration of client i, and is called at most once per client.
	// The result must name the superuser and all NameNodes. Setup and Verify use client -1.
	ClientConfig func(i int) client.Config
	// BlockTokens says that DataNodes require block tokens. Without them anyone can access any
	// block, so the malicious user attacks only the NameNode.
	BlockTokens bool
	// ColinmarcCalls makes the writers of files behave like a program that uses colinmarc/hdfs: a
	// flush acknowledges nothing, and after an error the program writes again, and closes the file
	// once more. See datatransfer.WithColinmarcVariants. Their clients must not send small blocks in
	// one message.
	ColinmarcCalls bool
	// LeaseSoftLimit is the NameNodes' soft limit for leases; 0 means one minute.
	LeaseSoftLimit time.Duration
	Timeout        time.Duration // limit for one operation; 0 means two minutes
	// RecoveryTimeout is how long an operation waits for a block recovery; 0 means 20 seconds. If
	// it takes longer, the file stays open until a later operation recovers its lease.
	RecoveryTimeout time.Duration
	// OnAck, if set, is called immediately after a flush, sync or close is acknowledged, unless
	// another operation may have moved, shortened or deleted the file.
	OnAck func(Ack)
}

// Ack describes an acknowledged hflush, hsync or close.
type Ack struct {
	Path    string
	FileID  uint64 // inode ID
	Scheme  string
	Data    []byte // the file's contents up to the last acknowledged byte; must not be modified
	Durable bool   // whether Data must survive a power failure of every machine
	// Began is when the acknowledged write began, and Waiver is set if the file is still open.
	Began  time.Time
	Waiver *Waiver
}

// adminClient is the number of the client that Setup and Verify use.
const adminClient = -1

// Workload runs operations and checks their results. It is safe for concurrent use.
type Workload struct {
	cfg    Config
	oracle oracle

	mu         sync.Mutex
	sessions   map[int]*session
	names      int // counter for generating unique file names
	contests   []*contest
	markers    []string // marker directories whose creation was acknowledged
	restricted []string // marker directories whose ACL and quota were acknowledged
	violations []Violation
	counts     Counts
}

// session holds one workload client and serializes its operations.
type session struct {
	cfg client.Config
	// turn is a lock that guards the other fields and is held during each operation. It is a
	// channel because waiting for a mutex would keep virtual time from advancing.
	turn   chan struct{}
	client *client.Client
	pinned []*client.Client // one client per NameNode, without failover
}

// New returns a Workload. It does not contact the cluster.
func New(cfg Config) *Workload {
	cfg.Timeout = cmp.Or(cfg.Timeout, 2*time.Minute)
	cfg.RecoveryTimeout = cmp.Or(cfg.RecoveryTimeout, 20*time.Second)
	cfg.LeaseSoftLimit = cmp.Or(cfg.LeaseSoftLimit, time.Minute)
	return &Workload{cfg: cfg, sessions: map[int]*session{}}
}

// Setup creates the workload's directories below Config.Dirs. It must succeed before Do is called.
func (w *Workload) Setup(ctx context.Context) error {
	if len(w.cfg.Dirs) == 0 || w.cfg.BlockSize <= 0 {
		return errors.New("workload: Config needs Dirs and a BlockSize")
	}

	admin, err := w.acquireSession(ctx, adminClient)
	if err != nil {
		return err
	}
	defer admin.release()
	for _, dir := range w.cfg.Dirs {
		if err := createSubdirs(ctx, admin.client, dir.Path); err != nil {
			return fmt.Errorf("workload: set up %s: %w", dir.Path, err)
		}
	}
	return nil
}

func createSubdirs(ctx context.Context, c *client.Client, dir string) error {
	for _, name := range []string{filesDir, contestsDir, markersDir, attackerDir} {
		if err := c.Mkdirs(ctx, path.Join(dir, name), client.MkdirsOptions{NoParents: true}); err != nil {
			return err
		}
	}

	if err := c.SetOwner(ctx, path.Join(dir, attackerDir), attackerName, ""); err != nil {
		return err
	}
	if err := c.Admin().SetQuota(ctx, path.Join(dir, filesDir), largeNameQuota, largeSpaceQuota); err != nil {
		return err
	}
	return c.Admin().AllowSnapshot(ctx, path.Join(dir, filesDir))
}

// acquireSession waits until client i is idle, and returns its session.
func (w *Workload) acquireSession(ctx context.Context, i int) (*session, error) {
	w.mu.Lock()
	s := w.sessions[i]
	if s == nil {
		s = &session{turn: make(chan struct{}, 1)}
		w.sessions[i] = s
	}
	w.mu.Unlock()

	select {
	case s.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	// The client is opened on first use.
	if s.client != nil {
		return s, nil
	}
	if s.cfg.NameNodes == nil {
		s.cfg = w.cfg.ClientConfig(i)
	}
	var err error
	if s.client, err = client.Open(s.cfg); err != nil {
		s.release()
		return nil, err
	}
	return s, nil
}

func (s *session) release() { <-s.turn }

// Do runs one operation. Operations of one client run one at a time. It panics if op.Kind is not
// one of Kinds.
func (w *Workload) Do(ctx context.Context, op Op) Result {
	spec, ok := op.Kind.findSpec()
	if !ok {
		panic(fmt.Sprintf("workload: unknown kind of operation %q", op.Kind))
	}

	r := &opRun{w: w, rng: rand.New(rand.NewPCG(op.Pick, 0))}
	s, err := w.acquireSession(ctx, op.Client)
	if err == nil {
		r.session = s
		err = r.run(ctx, spec.run)
		s.release()
	}

	r.result.Outcome = classifyError(err)
	r.result.Err = err
	w.mu.Lock()
	defer w.mu.Unlock()
	w.counts.add(r.result.Outcome)
	return r.result
}

// RecordPowerLoss records that DataNodes may lose unsynced writes. For currently open writers, only
// synced bytes must then survive. Call it when the power fails, and again when the DataNodes
// restart.
func (w *Workload) RecordPowerLoss() { w.oracle.recordPowerLoss() }

// AbandonWriters aborts all open writers without closing their files, so that their leases expire.
// It must not run concurrently with Do.
func (w *Workload) AbandonWriters() {
	files := w.oracle.listFiles()
	for _, f := range files {
		abandonWriter(f)
	}
}

// Violations returns the violations found so far, at most one of each class for each path.
func (w *Workload) Violations() []Violation {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.violations)
}

// recordViolation records v, unless it is nil or repeats an earlier violation.
func (w *Workload) recordViolation(v *Violation) {
	if v == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	repeats := func(old Violation) bool { return old.Class == v.Class && old.Path == v.Path }
	if !slices.ContainsFunc(w.violations, repeats) {
		w.violations = append(w.violations, *v)
	}
}

// reportExistenceError records a violation if err is NotFound or AlreadyExists. The caller has
// exclusive use of path and knows whether it exists, so neither error is legitimate.
func (w *Workload) reportExistenceError(path string, err error) {
	switch dfs.ErrorKind(err) {
	case dfs.NotFound:
		w.recordViolation(newViolation(Lost, path, "%v", err))
	case dfs.AlreadyExists:
		w.recordViolation(newViolation(NotLinearizable, path, "%v", err))
	}
}

// Counts returns the number of operations by outcome, and the bytes written and read so far.
func (w *Workload) Counts() Counts {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.counts
}

func (w *Workload) addByteCounts(written, read int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.counts.BytesWritten += int64(written)
	w.counts.BytesRead += int64(read)
}

// newUniqueName returns a name that no file, directory or snapshot has had.
func (w *Workload) newUniqueName() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.names++
	return fmt.Sprintf("%04d", w.names)
}

// Close closes all clients. No other method may be running.
func (w *Workload) Close() {
	w.AbandonWriters()
	for _, i := range slices.Sorted(maps.Keys(w.sessions)) {
		closeClients(w.sessions[i].client)
		closeClients(w.sessions[i].pinned...)
	}
	clear(w.sessions)
}

// closeClients closes clients, skipping nil ones. It ignores errors, which only concern the
// connections and are to be expected during faults.
func closeClients(clients ...*client.Client) {
	for _, c := range clients {
		if c != nil {
			_ = c.Close()
		}
	}
}
