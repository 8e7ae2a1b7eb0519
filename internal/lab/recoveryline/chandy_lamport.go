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
	p := &Protocol{
		Name: "coordinated checkpoints", Trace: t.cloneWithoutEvents(),
		About: "one process makes all others take a checkpoint too, by sending a marker on each channel",
	}
	initiator := 0
	most := 0
	n := len(t.Processes)
	for i, s := range t.checkpoints {
		if len(s)-1 > most {
			initiator, most = i, len(s)-1
		}
	}
	s := &chandyLamport{
		from: t, to: p.Trace, cost: &p.Cost, n: n,
		inTransit: make([]int, n*n), markers: make([]marker, n*n), lastRound: make([]int, n),
	}
	for c := range s.markers {
		s.markers[c].messagesAhead = -1
	}
	every, met := 1+most*n*(n-1)/maxMarkers, 0
	for _, e := range t.Events {
		s.deliverCheckpointMarkers()
		if e.Kind != Checkpoint {
			s.applyEvent(e)
		} else if e.Process == initiator {
			met++
			if met%every == 0 && s.pendingMarkers == 0 {
				s.round++
				s.takeCheckpoint(initiator)
			}
		}
	}
	for len(s.ready) > 0 {
		s.deliverCheckpointMarkers()
	}
	p.Cost.Forced = p.Cost.Checkpoints - s.round
	return p
}

// deliverCheckpointMarkers delivers the Chandy-Lamport markers that have no messages ahead of them.
// Any markers that the receivers then send arrive after the next event.
func (l *chandyLamport) deliverCheckpointMarkers() {
	now := l.ready
	l.ready = nil
	for _, c := range now {
		l.receiveMarker(c)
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
	for q := range l.n {
		if q == process {
			continue
		}
		c := process*l.n + q
		l.markers[c] = marker{l.inTransit[c], l.sent}
		l.cost.Messages++
		l.pendingMarkers++
		if l.inTransit[c] == 0 {
			l.ready = append(l.ready, c)
		}
	}
}

func (l *chandyLamport) applyEvent(e Event) {
	if e.Kind == Step {
		l.to.copyEvent(e)
		return
	}
	m := l.from.Messages[e.Message]
	c := m.From*l.n + m.To
	if e.Kind == Send {
		l.inTransit[c]++
		l.sent++
		l.to.copyEvent(e)
		return
	}
	l.inTransit[c]--
	mark := &l.markers[c]
	if mark.messagesAhead >= 0 && e.Message >= mark.sent {
		l.receiveMarker(c) // deliver the marker first, since messages must not overtake it
	}
	l.to.copyEvent(e)
	if mark.messagesAhead > 0 && e.Message < mark.sent {
		mark.messagesAhead--
		if mark.messagesAhead == 0 {
			l.ready = append(l.ready, c)
		}
	}
}
