package harness

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
)

const slots = 256

// Slots is the state machine of every measured system: a command is stored whole in the slot that its first byte
// chooses, with its number. Not safe for concurrent use.
type Slots struct {
	Count   uint64
	numbers [slots]uint64
	bytes   []byte
	size    int
}

// NewSlots makes an empty store of commands of one size.
func NewSlots(payloadBytes int) *Slots {
	return &Slots{bytes: make([]byte, slots*payloadBytes), size: payloadBytes}
}

// Put stores a command and returns its number.
func (s *Slots) Put(command []byte) uint64 {
	slot := int(command[0])
	copy(s.bytes[slot*s.size:(slot+1)*s.size], command)
	s.Count++
	s.numbers[slot] = s.Count
	return s.Count
}

// Hash is equal for equal states.
func (s *Slots) Hash() [32]byte {
	h := sha256.New()
	_ = s.Save(h)
	var sum [32]byte
	copy(sum[:], h.Sum(nil))
	return sum
}

// Copy returns a copy of the state for a snapshot.
func (s *Slots) Copy() *Slots {
	copied := *s
	copied.bytes = append([]byte(nil), s.bytes...)
	return &copied
}

// Save writes the whole state.
func (s *Slots) Save(w io.Writer) error {
	return errors.Join(
		binary.Write(w, binary.LittleEndian, s.Count),
		binary.Write(w, binary.LittleEndian, s.numbers[:]),
		errorOf(w.Write(s.bytes)),
	)
}

// Load replaces the whole state.
func (s *Slots) Load(r io.Reader) error {
	return errors.Join(
		binary.Read(r, binary.LittleEndian, &s.Count),
		binary.Read(r, binary.LittleEndian, s.numbers[:]),
		errorOf(io.ReadFull(r, s.bytes)),
	)
}

func errorOf(_ int, err error) error {
	return err
}

const pool = 1024

func payloads(size int, seed uint32) [][]byte {
	list := make([][]byte, pool)
	for i := range list {
		list[i] = make([]byte, size)
		for b := range list[i] {
			seed = seed*1664525 + 1013904223
			list[i][b] = byte(seed >> 24)
		}
	}
	return list
}
