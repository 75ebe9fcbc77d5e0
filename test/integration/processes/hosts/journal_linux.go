package hosts

import (
	"encoding/binary"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"github.com/shoal-dev/shoal/test/processes/judge"
)

// clock reads CLOCK_MONOTONIC.
func clock() time.Duration {
	const monotonic = 1
	var now syscall.Timespec
	if _, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, monotonic, uintptr(unsafe.Pointer(&now)), 0); errno != 0 {
		panic(errno)
	}
	return time.Duration(now.Nano())
}

// record is a request or a stall in a journal.
type record struct {
	from, to time.Duration
	key      uint32
	flags    atomic.Uint32 // 0 until the request ends; written last
}

const (
	stallKey     = 1<<31 - 1
	degradedFlag = 1 << 8
	endedFlag    = 1 << 9
	headerSize   = 8
	recordSize   = int64(unsafe.Sizeof(record{}))
	maxRecords   = 1 << 20
	journalSize  = headerSize + maxRecords*recordSize
)

// journal is a file of records. A record needs no system call, and survives its process. Safe for
// concurrent use.
type journal struct {
	count   *atomic.Uint64 // the number of records
	records []record
}

// openJournal makes the file, which takes disk space only as it fills. The mapping lasts as long as
// the process.
func openJournal(name string) (*journal, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := f.Truncate(journalSize); err != nil {
		return nil, err
	}
	memory, err := syscall.Mmap(int(f.Fd()), 0, int(journalSize), syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("mapping %s: %w", name, err)
	}
	first := (*record)(unsafe.Pointer(&memory[headerSize]))
	return &journal{count: (*atomic.Uint64)(unsafe.Pointer(&memory[0])), records: unsafe.Slice(first, maxRecords)}, nil
}

// begin records the beginning of a request. begin panics if the journal is full.
func (j *journal) begin(key int) *record {
	r := &j.records[j.count.Add(1)-1]
	r.key = uint32(key)
	r.from = clock()
	return r
}

// end records the result of the request.
func (r *record) end(o judge.Outcome, degraded bool) {
	r.to = clock()
	flags := uint32(o) | endedFlag
	if degraded {
		flags |= degradedFlag
	}
	r.flags.Store(flags)
}

// stall records that the process was paused until now.
func (j *journal) stall(from time.Duration) {
	r := j.begin(stallKey)
	r.from = from
	r.end(judge.Unknown, false)
}

// readJournal returns the records of a process that has ended or sends no requests. Requests
// without a result get the end of the process as their end.
func readJournal(name string, end time.Duration) (requests []judge.Request, stalls []judge.Span, err error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, nil, err
	}
	count := binary.NativeEndian.Uint64(data)
	for data := data[headerSize:]; count > 0; count-- {
		span := judge.Span{From: time.Duration(binary.NativeEndian.Uint64(data)), To: time.Duration(binary.NativeEndian.Uint64(data[8:]))}
		key, flags := binary.NativeEndian.Uint32(data[16:]), binary.NativeEndian.Uint32(data[20:])
		data = data[recordSize:]
		ended := flags&endedFlag != 0
		if !ended {
			span.To = end
		}
		switch {
		case span.From == 0: // killed before the request
		case key != stallKey:
			requests = append(requests, judge.Request{Span: span, Key: int(key), Outcome: judge.Outcome(flags), Degraded: flags&degradedFlag != 0})
		case ended:
			stalls = append(stalls, span)
		}
	}
	return requests, stalls, nil
}
