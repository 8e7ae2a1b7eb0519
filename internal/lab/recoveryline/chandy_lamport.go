package recoveryline

// maxMarkers limits the Chandy-Lamport markers simulated for one trace. If a trace would need more,
// only every nth checkpoint starts a round, so that the rounds still cover the whole trace.
const maxMarkers = 5_000_000

// chandyLamport simulates the algorithm of K. M. Chandy and L. Lamport (Distributed Snapshots,
// 1985) on a trace. A process that takes a checkpoint sends a marker on each outgoing channel. A
// process takes its checkpoint on the first marker of a round, before it receives any message sent
// after that marker. Markers never overtake messages.
type chandyLamport struct {
	from, to  *Trace
	cost      *Cost
	n         int      // number of processes; the channel from p to q has index p*n+q
	inTransit []int    // message count per channel
	markers   []marker // the Chandy-Lamport marker of each channel
	// ready lists the channels whose Chandy-Lamport marker can be delivered, because no message is
	// ahead of it.
	ready          []int
	sent           int   // messages sent so far
	lastRound      []int // per process, the latest snapshot round that it took part in
	round          int
	pendingMarkers int // number of Chandy-Lamport markers in transit
}

// marker is a Chandy-Lamport marker. It is in transit while messagesAhead is not negative.
type marker struct {
	messagesAhead int // number of messages that must be delivered before this marker
	sent          int // messages with a lower index were sent before the marker
}

// simulateCoordinatedCheckpoints simulates Chandy-Lamport. The process with the most checkpoints
// starts a snapshot round at each of its checkpoints, unless a round is still running.
func (t *Trace) simulateCoordinatedCheckpoints() *Protocol {
	protocol := &Protocol{
		Name:  "coordinated checkpoints",
		Trace: t.cloneWithoutEvents(),
		About: "one process makes all others take a checkpoint too, by sending a marker on each channel",
	}

	initiator := 0
	mostCheckpoints := 0
	n := len(t.Processes)
	for i, saved := range t.checkpoints {
		if len(saved)-1 > mostCheckpoints {
			initiator, mostCheckpoints = i, len(saved)-1
		}
	}

	sim := &chandyLamport{
		from:      t,
		to:        protocol.Trace,
		cost:      &protocol.Cost,
		n:         n,
		inTransit: make([]int, n*n),
		markers:   make([]marker, n*n),
		lastRound: make([]int, n),
	}
	for channel := range sim.markers {
		sim.markers[channel].messagesAhead = -1
	}

	// Replay the trace. Its own checkpoints are dropped, but those of the initiator start rounds.
	checkpointsPerRound := 1 + mostCheckpoints*n*(n-1)/maxMarkers
	checkpointsSeen := 0
	for _, event := range t.Events {
		sim.deliverCheckpointMarkers()
		if event.Kind != Checkpoint {
			sim.applyEvent(event)
		} else if event.Process == initiator {
			checkpointsSeen++
			if checkpointsSeen%checkpointsPerRound == 0 && sim.pendingMarkers == 0 {
				sim.round++
				sim.takeCheckpoint(initiator)
			}
		}
	}

	// Finish the last round.
	for len(sim.ready) > 0 {
		sim.deliverCheckpointMarkers()
	}
	protocol.Cost.Forced = protocol.Cost.Checkpoints - sim.round
	return protocol
}

// deliverCheckpointMarkers delivers the Chandy-Lamport markers that have no messages ahead of them.
// Any markers that the receivers then send arrive after the next event.
func (l *chandyLamport) deliverCheckpointMarkers() {
	ready := l.ready
	l.ready = nil
	for _, channel := range ready {
		l.receiveMarker(channel)
	}
}

func (l *chandyLamport) receiveMarker(channel int) {
	if l.markers[channel].messagesAhead < 0 {
		return // this checkpoint marker was already delivered early
	}
	l.markers[channel].messagesAhead = -1
	l.pendingMarkers--
	if to := channel % l.n; l.lastRound[to] < l.round {
		l.takeCheckpoint(to)
	}
}

func (l *chandyLamport) takeCheckpoint(process int) {
	l.lastRound[process] = l.round
	l.cost.Checkpoints++
	l.to.addEvent(Event{Checkpoint, process, 0})

	for peer := range l.n {
		if peer == process {
			continue
		}
		channel := process*l.n + peer
		l.markers[channel] = marker{l.inTransit[channel], l.sent}
		l.cost.Messages++
		l.pendingMarkers++
		if l.inTransit[channel] == 0 {
			l.ready = append(l.ready, channel)
		}
	}
}

func (l *chandyLamport) applyEvent(event Event) {
	if event.Kind == Step {
		l.to.copyEvent(event)
		return
	}

	msg := l.from.Messages[event.Message]
	channel := msg.From*l.n + msg.To
	if event.Kind == Send {
		l.inTransit[channel]++
		l.sent++
		l.to.copyEvent(event)
		return
	}

	// The event is a receive.
	l.inTransit[channel]--
	mark := &l.markers[channel]
	if mark.messagesAhead >= 0 && event.Message >= mark.sent {
		l.receiveMarker(channel) // deliver the marker first, since messages must not overtake it
	}
	l.to.copyEvent(event)
	if mark.messagesAhead > 0 && event.Message < mark.sent {
		mark.messagesAhead--
		if mark.messagesAhead == 0 {
			l.ready = append(l.ready, channel)
		}
	}
}
