package demo

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// logLine is an event of the dashboard.
type logLine struct {
	T          int64 // milliseconds
	Kind, Text string
}

// story follows the commands in the dashboard's log, and judges whether the other lines can have
// happened. It shares no code with the dashboard.
type story struct {
	commands  int
	isLive    map[string]bool    // by replica; false once it is stopped or killed
	isFrozen  map[string]bool    // by replica
	farSide   []string           // the replicas that a split has cut off, or nil
	open      map[string]logLine // by replica or "network": the latest command, until it has an outcome
	hasQuota  bool               // the log has told of the quota of the latest split
	isTelling bool               // the log has begun to tell of a quota, and owes a last line
	hadPeer   map[string]bool    // by replica: it could reach another at some time since its latest command
}

func newStory(replicas int) *story {
	s := &story{isLive: map[string]bool{}, isFrozen: map[string]bool{}, open: map[string]logLine{}, hadPeer: map[string]bool{}}
	for i := range replicas {
		s.isLive[replicaName(i+1)] = true
	}
	return s
}

func replicaName(number int) string { return "replica-" + strconv.Itoa(number) }

// zoneName returns the zone of a replica. The replicas alternate between two zones.
func zoneName(number int) string { return []string{"zone-b", "zone-a"}[number%2] }

func (s *story) isSplit() bool { return s.farSide != nil }

// names returns the replicas for which keep is true, sorted by number.
func (s *story) names(keep func(name string) bool) (names []string) {
	for i := range len(s.isLive) {
		if name := replicaName(i + 1); keep(name) {
			names = append(names, name)
		}
	}
	return names
}

func (s *story) live() []string { return s.names(func(name string) bool { return s.isLive[name] }) }

// peers returns the other replicas on the side of one, including those that are still leaving.
func (s *story) peers(of string) []string {
	return s.names(func(name string) bool {
		exists := s.isLive[name] || s.open[name].Kind == "stop"
		return exists && name != of && slices.Contains(s.farSide, name) == slices.Contains(s.farSide, of)
	})
}

// read takes the next line, and returns an error if it isn't true.
func (s *story) read(line logLine) error {
	subject, _, _ := strings.Cut(line.Text, " ")
	switch line.Kind {
	case "effect":
		return s.judge(line)
	case "thaw":
		wasFrozen := s.isFrozen[subject]
		s.isFrozen[subject] = false
		return require(wasFrozen, "it wasn't frozen")
	case "freeze":
		s.isFrozen[subject] = true
	case "split":
		if s.isTelling {
			return errors.New("the quota of the last split has no last line")
		}
		live := s.live()
		s.hasQuota = false
		s.farSide, s.open["network"] = live[(len(live)+1)/2:], line
	case "heal":
		s.farSide, s.open["network"] = nil, line
	default:
		for _, name := range s.targets(subject) {
			s.isLive[name], s.open[name], s.hadPeer[name] = line.Kind == "start", line, false
			s.isFrozen[name] = s.isFrozen[name] && line.Kind == "stop"
		}
	}
	s.commands++
	for name := range s.isLive {
		s.hadPeer[name] = s.hadPeer[name] || len(s.peers(name)) > 0
	}
	return nil
}

// targets returns the replicas that a command for a replica or a zone affects.
func (s *story) targets(subject string) (names []string) {
	if strings.HasPrefix(subject, "replica-") {
		return []string{subject}
	}
	for number := 1; number <= len(s.isLive); number++ {
		if zoneName(number) == subject && s.isLive[replicaName(number)] {
			names = append(names, replicaName(number))
		}
	}
	return names
}

// judge checks a line about the outcome of a command.
func (s *story) judge(line logLine) error {
	names := regexp.MustCompile(`replica-\d+`).FindAllString(line.Text, -1)
	says := func(text string) bool { return strings.Contains(line.Text, text) }
	switch {
	case says("has joined"):
		return errors.Join(require(len(s.peers(names[0])) > 0, "it is alone"), s.close(line, "start", names...))
	case says("counts alone"):
		return errors.Join(require(len(s.peers(names[0])) == 0, "it has peers"), s.close(line, "start", names...))
	case says("have taken over"):
		return errors.Join(require(len(s.peers(names[0])) > 0, "nobody is on its side"), s.close(line, "kill", names...))
	case says("nobody on its side"):
		return errors.Join(require(len(s.peers(names[0])) == 0, "it has peers"), s.close(line, "kill", names...))
	case says("has handed its counts over"):
		return errors.Join(require(s.hadPeer[names[0]], "it was alone"), s.close(line, "stop", names...))
	case says("has left"):
		return s.close(line, "stop", names...)
	case says("each side decides alone"):
		near := s.names(func(name string) bool { return s.isLive[name] && !slices.Contains(s.farSide, name) })
		far := s.names(func(name string) bool { return s.isLive[name] && slices.Contains(s.farSide, name) })
		sides := strings.Join(near, ", ") + " | " + strings.Join(far, ", ") + ":"
		return errors.Join(require(strings.HasPrefix(line.Text, sides), "the sides are "+sides), s.close(line, "split", "network"))
	case says("share the limit again"):
		return s.close(line, "heal", "network")
	case says("will use more once"), says("no sum to show"):
		s.isTelling = says("will use more once")
		return require(!s.hasQuota || says("the next split began"), "both sides have used the quota")
	case says("a customer with 1000/day"):
		s.hasQuota = true
		return nil
	case says("the cluster has counted"):
		s.isTelling = false
		counted, err := strconv.Atoi(regexp.MustCompile(`counted (\d+)`).FindStringSubmatch(line.Text)[1])
		return errors.Join(err, require(s.hasQuota && !s.isSplit(), "no split with a quota has ended"),
			require(counted <= 900, "only 900 were used"), require(says("because") == (counted < 900), "only a short sum needs a reason"))
	case says("most replicas are gone"):
		dead := s.names(func(name string) bool { return s.open[name].Kind == "kill" })
		isMajority := func(name string) bool { return len(dead) > len(s.peers(name)) }
		return require(slices.ContainsFunc(dead, isMajority), "most replicas run")
	}
	return errors.New("the test doesn't know this line")
}

// close checks that a line is the first outcome of the latest command for some subjects, and that it
// names the time since that command.
func (s *story) close(line logLine, kind string, subjects ...string) error {
	for _, subject := range subjects {
		command := s.open[subject]
		delete(s.open, subject)
		if command.Kind != kind {
			return fmt.Errorf("no %s of %s awaits an outcome", kind, subject)
		}
		_, after, hasDuration := strings.Cut(line.Text, ", after ")
		if !hasDuration {
			continue
		}
		said, err := time.ParseDuration(strings.ReplaceAll(after, " ", ""))
		took := time.Duration(line.T-command.T) * time.Millisecond
		if err != nil || (said-took).Abs() > 150*time.Millisecond { // the log rounds
			return fmt.Errorf("the %s was %v earlier", kind, took)
		}
	}
	return nil
}

func require(condition bool, otherwise string) error {
	if !condition {
		return errors.New(otherwise)
	}
	return nil
}
