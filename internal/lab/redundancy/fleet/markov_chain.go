package fleet

// markovChain is a continuous-time Markov chain with one absorbing state per kind of data loss.
type markovChain struct {
	rate   [][]float64             // transition rates, indexed [from][to]; the diagonal is unused
	absorb [][numLossKinds]float64 // rates of data loss, indexed [from][kind]
}

func (c *markovChain) addState() int {
	n := len(c.absorb)
	for i := range c.rate {
		c.rate[i] = append(c.rate[i], 0)
	}
	c.rate = append(c.rate, make([]float64, n+1))
	c.absorb = append(c.absorb, [numLossKinds]float64{})
	return n
}

// solve returns the Markov chain's mean time to data loss from the healthy state 0, and the loss
// rate by kind.
//
// It eliminates states one by one (Grassmann, Taksar and Heyman 1985, extended with absorption and
// times). It never subtracts, so it keeps full precision even for rates 30 orders of magnitude
// apart.
func (c *markovChain) solve() Loss {
	n := len(c.absorb)
	rate, absorb := make([][]float64, n), make([][numLossKinds]float64, n)
	time := make([]float64, n) // mean time in eliminated states, per unit of time in this one
	for i := range rate {
		rate[i] = append([]float64(nil), c.rate[i]...)
		absorb[i] = c.absorb[i]
		time[i] = 1
	}
	for k := n - 1; k > 0; k-- {
		var exitRate float64
		for j := range k {
			exitRate += rate[k][j]
		}
		for _, a := range absorb[k] {
			exitRate += a
		}
		if exitRate == 0 { // skip a state that is unreachable or has no outgoing transition
			continue
		}
		for i := range k {
			f := rate[i][k] / exitRate
			if f == 0 {
				continue
			}
			for j := range k {
				if j != i {
					rate[i][j] += f * rate[k][j]
				}
			}
			for a := range absorb[k] {
				absorb[i][a] += f * absorb[k][a]
			}
			time[i] += f * time[k]
		}
	}
	for a := range absorb[0] {
		absorb[0][a] /= time[0]
	}
	return newLoss(absorb[0])
}
