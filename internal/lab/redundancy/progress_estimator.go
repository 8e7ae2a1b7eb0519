package redundancy

import (
	"fmt"
	"slices"
	"time"

	"redoubt/internal/lab/redundancy/result"
)

// progressEstimator estimates a benchmark's remaining time. It assumes that a step takes as long as
// in the previous round, or else its typical duration scaled by the speed observed so far.
type progressEstimator struct {
	cfg          *Config
	names        []string // names of the benchmark steps run for each scheme, in order
	step         Step
	stepIndex    int // index of the current step in names
	begun        time.Time
	lastDuration map[stepKey]time.Duration
	spent        time.Duration // actual time of all finished steps
	expected     time.Duration // sum of the typical durations of the finished steps
}

type stepKey struct {
	scheme result.Scheme
	name   string
}

// shortRunSeconds and fullRunSeconds hold the usual duration of each benchmark step. Steps take a
// third longer with RAID arrays.
var (
	shortRunSeconds = map[string]float64{
		"write": 1.2, "encode": 0.5, "read": 0.8, "rebuild": 1.5, "mixed sizes": 1.5,
		string(result.SlowNode): 4.5, string(result.Corruption): 2.5,
		string(result.Disk): 0.5, string(result.TwoDisks): 0.5, string(result.Node): 0.4,
		string(result.TwoNodes): 0.4, string(result.FourNodes): 0.4, string(result.Rack): 0.4,
	}
	fullRunSeconds = map[string]float64{
		"small files": 3, "write": 1.2, "encode": 0.5, "read": 1, "rebuild": 2, "mixed sizes": 1.5,
		string(result.SlowNode): 4.5, string(result.Corruption): 2.5,
		string(result.Disk): 4, string(result.TwoDisks): 1.5, string(result.Node): 4,
		string(result.TwoNodes): 1.5, string(result.FourNodes): 1.5, string(result.Rack): 5,
	}
)

func newProgressEstimator(cfg *Config) *progressEstimator {
	p := &progressEstimator{cfg: cfg, lastDuration: map[stepKey]time.Duration{}}
	if cfg.Setup.Full {
		p.names = append(p.names, "small files")
	}
	p.names = append(p.names, "write", "encode", "read", "rebuild")
	for _, f := range cfg.Faults {
		p.names = append(p.names, string(f))
	}
	p.names = append(p.names, "mixed sizes")

	p.step.Rounds = cfg.Setup.Repeat
	p.step.Total = p.step.Rounds * len(cfg.Schemes) * len(p.names)
	return p
}

// EstimateDuration estimates how long the benchmark takes with cfg.
func EstimateDuration(cfg Config) time.Duration {
	cfg.applyDefaults()
	p := newProgressEstimator(&cfg)
	p.advanceToScheme(cfg.Schemes[0], 0)
	return p.remainingTime()
}

// advanceToScheme moves to the first step of the scheme in the given round, which counts from 0.
func (p *progressEstimator) advanceToScheme(scheme result.Scheme, round int) {
	p.step.Scheme = scheme
	p.step.Round = round + 1
	p.stepIndex = 0
	p.begun = time.Now()
	p.step.Done = (round*len(p.cfg.Schemes) + p.schemeIndex(scheme)) * len(p.names)
}

func (p *progressEstimator) schemeIndex(s result.Scheme) int {
	return max(0, slices.Index(p.cfg.Schemes, s))
}

// finishStep records the duration of the current step and starts the next.
func (p *progressEstimator) finishStep() {
	key := stepKey{p.step.Scheme, p.names[p.stepIndex]}
	p.lastDuration[key] = time.Since(p.begun)
	p.spent += p.lastDuration[key]
	p.expected += p.typicalStepDuration(key)

	p.stepIndex++
	p.begun = time.Now()
	p.step.Done++
}

func (p *progressEstimator) typicalStepDuration(key stepKey) time.Duration {
	d := secondsToDuration(shortRunSeconds[key.name])
	if p.cfg.Setup.Full {
		d = secondsToDuration(fullRunSeconds[key.name])
	}
	if usesRAIDArrays(key.scheme) {
		d = d * 4 / 3
	}
	return d
}

// remainingTime estimates the duration of all unfinished steps.
func (p *progressEstimator) remainingTime() (sum time.Duration) {
	slowdown := 1.0
	if p.expected > 0 {
		slowdown = float64(p.spent) / float64(p.expected)
	}

	for round := p.step.Round - 1; round < p.step.Rounds; round++ {
		for i, scheme := range p.cfg.Schemes {
			for j, name := range p.names {
				stepNumber := (round*len(p.cfg.Schemes)+i)*len(p.names) + j
				if stepNumber < p.step.Done {
					continue
				}

				key := stepKey{scheme, name}
				if d, ok := p.lastDuration[key]; ok {
					sum += d
				} else {
					sum += time.Duration(slowdown * float64(p.typicalStepDuration(key)))
				}
			}
		}
	}

	// The sum includes all of the current step, of which a part has passed.
	return max(0, sum-time.Since(p.begun))
}

func (p *progressEstimator) reportStep(format string, args ...any) {
	p.step.Doing = fmt.Sprintf(format, args...)
	p.step.Left = p.remainingTime()
	p.cfg.Progress(p.step)
}
