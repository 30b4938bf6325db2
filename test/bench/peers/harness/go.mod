module drumline.local/bench/harness

go 1.27

require github.com/HdrHistogram/hdrhistogram-go v1.4.0
