// Package harness holds the shared code of the benchmark's peers: the protocol with the parent
// (test/bench/plan.ts), the clients, the state machine.
package harness

// Plan describes one load, like Plan in test/bench/plan.ts.
type Plan struct {
	Groups          int     `json:"groups"`
	PayloadBytes    int     `json:"payloadBytes"`
	InFlight        int     `json:"inFlight"`
	ReadShare       float64 `json:"readShare"`
	RatePerSecond   float64 `json:"ratePerSecond"`
	RttMs           int     `json:"rttMs"`
	ElectionRtt     int     `json:"electionRtt"`
	Quiesce         bool    `json:"quiesce"`
	SnapshotEntries uint64  `json:"snapshotEntries"`
	// Again is not part of the plan; set from the command.
	Again bool `json:"-"`
}

// SnapshotEntriesOf is snapshotEntriesOf of test/bench/plan.ts.
func (p Plan) SnapshotEntriesOf(group int) uint64 {
	if group <= 48 {
		return p.SnapshotEntries
	}
	return 10_000
}

type window struct {
	WarmupMs  float64 `json:"warmupMs"`
	MeasureMs float64 `json:"measureMs"`
}

type command struct {
	Kind    string   `json:"kind"`
	Index   int      `json:"index"`
	Members []string `json:"members"`
	Plan    Plan     `json:"plan"`
	Window  window   `json:"window"`
	// Again means that the process was killed and restarts on its directory; any member may lead.
	Again   bool `json:"again"`
	Without int  `json:"without"`
}

type report struct {
	Completed      int64   `json:"completed"`
	Failed         int64   `json:"failed"`
	Shed           int64   `json:"shed"`
	Acked          int64   `json:"acked"`
	Histogram      string  `json:"histogram"`
	CPUMs          float64 `json:"cpuMs"`
	RSSBytes       int64   `json:"rssBytes"`
	MeasuredMs     float64 `json:"measuredMs"`
	LoopDelayP99Ms float64 `json:"loopDelayP99Ms"`
	Fsyncs         int64   `json:"fsyncs"`
	WalBytes       int64   `json:"walBytes"`
}

type state struct {
	Applied int64  `json:"applied"`
	Hash    string `json:"hash"`
}

// LeaderOf says which process leads a group at the start.
func LeaderOf(group, processes int) int {
	return (group - 1) % processes
}
