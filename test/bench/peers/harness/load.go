package harness

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Ended is the outcome of an operation. Busy means that it was refused without effect.
type Ended int

// Outcomes of an operation.
const (
	Done Ended = iota
	Busy
	Failed
)

const (
	largestUs  = 60_000_000
	timedEvery = 8
	mix        = 10
	again      = 20 * time.Millisecond
	openMost   = 200_000
)

// System is the interface between a peer's program and the clients.
type System interface {
	// Led returns the groups that this process leads.
	Led() []int
	Put(group int, payload []byte) Ended
	// Read is linearizable.
	Read(group int) Ended
	// Counters are fsyncs and bytes of the log so far; 0 where they are not known.
	Counters() (fsyncs, walBytes int64)
	State() (applied int64, hash string)
	Close()
}

// Watched is a System that says which process leads a group: its index, or -1.
type Watched interface {
	Leader(group int) int
}

type load struct {
	system    System
	plan      Plan
	payloads  [][]byte
	measuring atomic.Bool
	stopped   atomic.Bool
	open      atomic.Int64
	mu        sync.Mutex
	total     tally
}

// tally holds the counts of one client; clients share nothing while they run.
type tally struct {
	completed, failed, shed, acked int64
	histogram                      *hdrhistogram.Histogram
}

func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, largestUs, 3)
}

func newLoad(system System, plan Plan, seed uint32) *load {
	total := tally{histogram: newHistogram()}
	return &load{system: system, plan: plan, payloads: payloads(plan.PayloadBytes, seed), total: total}
}

func (l *load) run(w window, edge func(begins bool)) {
	var clients sync.WaitGroup
	led := l.system.Led()
	if l.plan.RatePerSecond > 0 {
		clients.Add(1)
		go func() { defer clients.Done(); l.openLoop(led) }()
	} else {
		for _, group := range led {
			for client := 0; client < l.plan.InFlight; client++ {
				clients.Add(1)
				go func() { defer clients.Done(); l.loop(group, client) }()
			}
		}
	}
	time.Sleep(time.Duration(w.WarmupMs * float64(time.Millisecond)))
	edge(true)
	l.measuring.Store(true)
	time.Sleep(time.Duration(w.MeasureMs * float64(time.Millisecond)))
	l.measuring.Store(false)
	edge(false)
	l.stopped.Store(true)
	clients.Wait()
}

// loop is one client: its next operation begins when the last has ended.
func (l *load) loop(group, client int) {
	mine := tally{}
	timed := client%timedEvery == 0
	if timed {
		mine.histogram = newHistogram()
	}
	reads := int(l.plan.ReadShare*mix + 0.5)
	at := (group*31 + client) % pool
	for n := client; !l.stopped.Load(); n++ {
		var started time.Time
		if timed {
			started = time.Now()
		}
		isRead := n%mix < reads
		ended := l.once(group, at, isRead)
		at = (at + 1) % pool
		l.count(&mine, ended, isRead)
		if ended != Done {
			time.Sleep(again)
		} else if timed && l.measuring.Load() {
			_ = mine.histogram.RecordValue(microseconds(time.Since(started)))
		}
	}
	l.add(mine)
}

func (l *load) once(group, at int, isRead bool) Ended {
	if isRead {
		return l.system.Read(group)
	}
	return l.system.Put(group, l.payloads[at])
}

func (l *load) count(mine *tally, ended Ended, isRead bool) {
	measuring := l.measuring.Load()
	switch ended {
	case Done:
		if !isRead {
			mine.acked++
		}
		if measuring {
			mine.completed++
		}
	case Busy:
		if measuring {
			mine.shed++
		}
	default:
		mine.failed++
	}
}

// openLoop begins operations when they are due; a latency counts from there.
func (l *load) openLoop(led []int) {
	if len(led) == 0 {
		return
	}
	reads := int(l.plan.ReadShare*mix + 0.5)
	step := time.Duration(float64(time.Second) / l.plan.RatePerSecond)
	var running sync.WaitGroup
	due := time.Now()
	for n := 0; !l.stopped.Load(); {
		for now := time.Now(); !due.After(now); due = due.Add(step) {
			n++
			if l.open.Load() >= openMost {
				l.add(tally{shed: 1})
				continue
			}
			l.open.Add(1)
			running.Add(1)
			go func(n int, due time.Time) {
				defer running.Done()
				defer l.open.Add(-1)
				l.arrive(led[n%len(led)], n, due, n%mix < reads)
			}(n, due)
		}
		time.Sleep(time.Millisecond)
	}
	running.Wait()
}

func (l *load) arrive(group, n int, due time.Time, isRead bool) {
	mine := tally{}
	ended := l.once(group, n%pool, isRead)
	l.count(&mine, ended, isRead)
	us := microseconds(time.Since(due))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addLocked(mine)
	if ended == Done && n%timedEvery == 0 && l.measuring.Load() {
		_ = l.total.histogram.RecordValue(us)
	}
}

func (l *load) add(mine tally) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addLocked(mine)
}

func (l *load) addLocked(mine tally) {
	l.total.completed += mine.completed
	l.total.failed += mine.failed
	l.total.shed += mine.shed
	l.total.acked += mine.acked
	if mine.histogram != nil {
		l.total.histogram.Merge(mine.histogram)
	}
}

func microseconds(d time.Duration) int64 {
	return min(largestUs, max(1, d.Microseconds()))
}
