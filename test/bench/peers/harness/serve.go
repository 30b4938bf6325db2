package harness

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Start makes the system once the addresses of all processes are known.
type Start func(index int, members []string, plan Plan) (System, error)

type edge struct {
	cpuMs            float64
	at               time.Time
	fsyncs, walBytes int64
}

// Serve executes the commands of the parent process until it sends stop or ends.
func Serve(address string, start Start) {
	say(map[string]any{"kind": "listening", "address": address})
	input := bufio.NewScanner(os.Stdin)
	input.Buffer(nil, 1<<20)
	var system System
	var plan Plan
	var index int
	for input.Scan() {
		var c command
		if err := json.Unmarshal(input.Bytes(), &c); err != nil {
			fail(err)
			continue
		}
		switch c.Kind {
		case "start":
			c.Plan.Again = c.Again
			made, err := start(c.Index, c.Members, c.Plan)
			if err != nil {
				fail(err)
				continue
			}
			system, plan, index = made, c.Plan, c.Index
			say(map[string]any{"kind": "ready"})
		case "run":
			l := newLoad(system, plan, uint32(index+1))
			say(map[string]any{"kind": "report", "report": measured(system, l, func(edge func(bool)) { l.run(c.Window, edge) })})
		case "idle":
			l := newLoad(system, plan, 1)
			say(map[string]any{"kind": "report", "report": measured(system, l, func(edge func(bool)) {
				time.Sleep(time.Duration(c.Window.WarmupMs) * time.Millisecond)
				edge(true)
				time.Sleep(time.Duration(c.Window.MeasureMs) * time.Millisecond)
				edge(false)
			})})
		case "check":
			applied, hash := system.State()
			say(map[string]any{"kind": "state", "state": state{Applied: applied, Hash: hash}})
		case "watch":
			watched, can := system.(Watched)
			if !can {
				fail(errors.New("this system does not say who leads"))
				continue
			}
			index := watched.Leader(1)
			for ; index < 0 || index == c.Without; index = watched.Leader(1) {
				time.Sleep(time.Millisecond)
			}
			say(map[string]any{"kind": "led", "index": index, "atMs": time.Now().UnixMilli()})
		case "stop":
			system.Close()
			return
		}
	}
}

func measured(system System, l *load, run func(edge func(bool))) report {
	var begin, end edge
	run(func(begins bool) {
		fsyncs, walBytes := system.Counters()
		e := edge{cpuMs: cpuMs(), at: time.Now(), fsyncs: fsyncs, walBytes: walBytes}
		if begins {
			begin = e
		} else {
			end = e
		}
	})
	encoded, err := l.total.histogram.Encode(hdrhistogram.V2CompressedEncodingCookieBase)
	if err != nil {
		fail(err)
	}
	return report{
		Completed:  l.total.completed,
		Failed:     l.total.failed,
		Shed:       l.total.shed,
		Acked:      l.total.acked,
		Histogram:  string(encoded),
		CPUMs:      end.cpuMs - begin.cpuMs,
		RSSBytes:   rssBytes(),
		MeasuredMs: float64(end.at.Sub(begin.at).Microseconds()) / 1000,
		Fsyncs:     end.fsyncs - begin.fsyncs,
		WalBytes:   end.walBytes - begin.walBytes,
	}
}

func cpuMs() float64 {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		return 0
	}
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e6
}

func rssBytes() int64 {
	return field("/proc/self/statm", func(text string) int64 {
		parts := strings.Fields(text)
		pages, _ := strconv.ParseInt(parts[1], 10, 64)
		return pages * int64(os.Getpagesize())
	})
}

// WrittenBytes returns the number of bytes that this process has written to disk.
func WrittenBytes() int64 {
	return field("/proc/self/io", func(text string) int64 {
		for _, line := range strings.Split(text, "\n") {
			if rest, found := strings.CutPrefix(line, "write_bytes: "); found {
				value, _ := strconv.ParseInt(rest, 10, 64)
				return value
			}
		}
		return 0
	})
}

func field(path string, parse func(string) int64) int64 {
	bytes, err := os.ReadFile(path)
	if err != nil {
		return 0
	}
	return parse(string(bytes))
}

// Address returns the previous address of a restarted process, otherwise a free local one.
func Address() string {
	if len(os.Args) > 2 {
		return os.Args[2]
	}
	return FreeAddress()
}

// FreeAddress returns a local address with a free port.
func FreeAddress() string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	defer listener.Close()
	return listener.Addr().String()
}

func say(answer any) {
	line, err := json.Marshal(answer)
	if err != nil {
		panic(err)
	}
	fmt.Println(string(line))
}

func fail(err error) {
	say(map[string]any{"kind": "failed", "error": err.Error()})
}
