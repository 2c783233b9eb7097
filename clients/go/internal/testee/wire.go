package main

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	kindred "github.com/kindred-db/kindred/clients/go"
)

// A request is one line of standard input. It has the fields of all operations.
type request struct {
	ID            json.Number `json:"id"`
	Op            string      `json:"op"`
	Of            json.Number `json:"of"`
	CancelAfterMs *int        `json:"cancelAfterMs"`

	Client   string `json:"client"`
	Session  string `json:"session"`
	Pipeline string `json:"pipeline"`
	Lock     string `json:"lock"`

	Endpoints     []string `json:"endpoints"`
	URL           *string  `json:"url"`
	TimeoutMs     int      `json:"timeoutMs"`
	Attempts      int      `json:"attempts"`
	DirectRouting *bool    `json:"directRouting"`
	InFlight      int      `json:"inFlight"`

	arguments
	Keys       []arguments `json:"keys"`
	Actions    []request   `json:"actions"`
	Mutations  []oneOf     `json:"mutations"`
	Operations []oneOf     `json:"operations"`
	RequestID  []byte      `json:"requestId"`
	Fn         *function   `json:"fn"`
	Resolver   string      `json:"resolver"`

	Condition     *condition `json:"condition"`
	ReturnCurrent bool       `json:"returnCurrent"`
	WaitMs        *integer   `json:"waitMs"`
	Holder        string     `json:"holder"`
	Renew         *bool      `json:"renew"`

	Scan           string  `json:"scan"`
	Watch          string  `json:"watch"`
	Prefix         *[]byte `json:"prefix"`
	Start          *[]byte `json:"start"`
	End            *[]byte `json:"end"`
	Values         bool    `json:"values"`
	Limit          int     `json:"limit"`
	Reverse        bool    `json:"reverse"`
	IncludeCurrent bool    `json:"includeCurrent"`
	ReportExpiry   bool    `json:"reportExpiry"`
	ResumeToken    string  `json:"resumeToken"`
	Count          *int    `json:"count"`

	Type       string   `json:"type"`
	Path       []string `json:"path"`
	Number     *integer `json:"number"`
	Exact      bool     `json:"exact"`
	Add        []string `json:"add"`
	Remove     []string `json:"remove"`
	Enable     *bool    `json:"enable"`
	WithExpiry bool     `json:"withExpiry"`

	Adder      string `json:"adder"`
	InProgress int    `json:"inProgress"`

	PauseMs        integer `json:"pauseMs"`
	ConflictPolicy string  `json:"conflictPolicy"`
	DefaultTTLMs   integer `json:"defaultTtlMs"`
	History        int     `json:"history"`
	HistoryMs      integer `json:"historyMs"`
	typed          typedArguments

	Delimiter  *string `json:"delimiter"`
	Ungrouped  bool    `json:"ungrouped"`
	All        bool    `json:"all"`
	At         *point  `json:"at"`
	To         *point  `json:"to"`
	DryRun     bool    `json:"dryRun"`
	Mirror     string  `json:"mirror"`
	ValueBytes int     `json:"valueBytes"`
}

// arguments holds the arguments of a single-key operation.
type arguments struct {
	Bucket       string        `json:"bucket"`
	Key          []byte        `json:"key"`
	Read         *readOptions  `json:"read"`
	Write        *writeOptions `json:"write"`
	Value        *value        `json:"value"`
	Context      *[]byte       `json:"context"`
	Blind        string        `json:"blind"`
	TTLMs        *integer      `json:"ttlMs"`
	ExpireTimeMs *integer      `json:"expireTimeMs"`
	KeepExpiry   bool          `json:"keepExpiry"`
	Never        bool          `json:"never"`

	ReturnPrevious bool `json:"returnPrevious"`
	ReturnValue    bool `json:"returnValue"`
	Purge          bool `json:"purge"`
}

type oneOf struct {
	Get    *arguments `json:"get"`
	Put    *arguments `json:"put"`
	Delete *arguments `json:"delete"`
	Touch  *arguments `json:"touch"`
}

type function struct {
	Append *string `json:"append"`
	Add    *string `json:"add"`
	Keep   bool    `json:"keep"`
}

type readOptions struct {
	Consistency string   `json:"consistency"`
	Replicas    *int     `json:"replicas"`
	MinContext  []byte   `json:"minContext"`
	OnConflict  string   `json:"onConflict"`
	OmitData    bool     `json:"omitData"`
	Fallback    []string `json:"fallback"`
}

type writeOptions struct {
	Consistency string `json:"consistency"`
	Replicas    *int   `json:"replicas"`
	Handoff     string `json:"handoff"`
	Durability  string `json:"durability"`
	RequestID   []byte `json:"requestId"`
}

type value struct {
	Data        []byte            `json:"data"`
	ContentType string            `json:"contentType"`
	Metadata    map[string]string `json:"metadata"`
}

// An integer decodes from a JSON number or a decimal string.
type integer int64

func (i *integer) UnmarshalJSON(text []byte) error {
	n, err := strconv.ParseInt(strings.Trim(string(text), `"`), 10, 64)
	*i = integer(n)
	return err
}

type response struct {
	ID    json.Number `json:"id"`
	OK    any         `json:"ok,omitempty"`
	Error *failure    `json:"error,omitempty"`
}

type object = map[string]any

type failure struct {
	Code         string          `json:"code"`
	Message      string          `json:"message"`
	Kind         string          `json:"kind,omitempty"`
	Reason       string          `json:"reason"`
	Outcome      string          `json:"outcome"`
	SafeToRetry  bool            `json:"safeToRetry"`
	Attempts     int             `json:"attempts"`
	HasDetail    bool            `json:"hasDetail"`
	Required     int             `json:"required"`
	Alive        int             `json:"alive"`
	Answered     int             `json:"answered"`
	Failures     []replicaFailed `json:"failures"`
	Field        string          `json:"field"`
	Context      *string         `json:"context,omitempty"`
	RetryAfterMs *int64          `json:"retryAfterMs,omitempty"`
	Versions     []object        `json:"versions,omitempty"`
}

type replicaFailed struct {
	NodeID string `json:"nodeId"`
	Reason string `json:"reason"`
}

func unimplemented(message string) *failure {
	return &failure{Code: "UNIMPLEMENTED", Message: message, Outcome: "NONE", Failures: []replicaFailed{}}
}

// failureOf converts an error to the runner's format.
func failureOf(err error) *failure {
	var conflict *kindred.ConflictError
	if e, ok := err.(*kindred.Error); (!ok || e.Outcome != kindred.OutcomeApplied) && errors.As(err, &conflict) {
		f := &failure{
			Code: "FAILED_PRECONDITION", Message: err.Error(), Kind: "conflict", Reason: "CONFLICT",
			Outcome: "NOT_APPLIED", SafeToRetry: true, Failures: []replicaFailed{},
			Context: pointer(conflict.Context.String()), Versions: versionsOf(conflict.Versions),
		}
		if conflict.Applied {
			f.Outcome, f.SafeToRetry = "NONE", false
		}
		return f
	}
	var e *kindred.Error
	if !errors.As(err, &e) {
		return &failure{Code: "UNKNOWN", Message: err.Error(), Outcome: "NONE", Failures: []replicaFailed{}}
	}
	f := &failure{
		Code: codeName(e), Message: e.Message, Reason: reasonName(e.Reason), Outcome: e.Outcome.String(),
		SafeToRetry: e.SafeToRetry, Attempts: e.Attempts, HasDetail: e.Detail != nil, Failures: []replicaFailed{},
	}
	if d := e.Detail; d != nil {
		f.Required, f.Alive, f.Answered, f.Field = d.Required, d.Alive, d.Answered, d.Field
		if !d.Context.IsZero() {
			f.Context = pointer(d.Context.String())
		}
		if d.RetryAfter > 0 {
			f.RetryAfterMs = pointer(d.RetryAfter.Milliseconds())
		}
		for _, replica := range d.Failures {
			f.Failures = append(f.Failures, replicaFailed{replica.NodeID, replica.Reason.String()})
		}
	}
	return f
}

// reasonName returns the reason's name, or "" if it is unspecified.
func reasonName(r kindred.Reason) string {
	if r == kindred.ReasonUnspecified {
		return ""
	}
	return r.String()
}

// codeName returns a gRPC code's canonical name, such as "DEADLINE_EXCEEDED". grpc-go spells it "DeadlineExceeded".
func codeName(e *kindred.Error) string {
	var b strings.Builder
	for i, r := range e.Code.String() {
		if i > 0 && 'A' <= r && r <= 'Z' && e.Code.String() != "OK" {
			b.WriteByte('_')
		}
		b.WriteRune(r)
	}
	name := strings.ToUpper(b.String())
	if name == "CANCELED" {
		return "CANCELLED"
	}
	return name
}

func getResultOf(result kindred.GetResult) object {
	var state string
	var versions []kindred.Version
	var revision uint64
	switch r := result.(type) {
	case *kindred.Found:
		state, versions, revision = "FOUND", []kindred.Version{r.Version}, r.Revision
	case *kindred.Conflict:
		state, versions = "CONFLICT", r.Versions
	case *kindred.Absent:
		state, revision = "ABSENT", r.Revision
	}
	report := result.ReadReport()
	return object{
		"state":    state,
		"versions": versionsOf(versions),
		"context":  result.CausalContext().String(),
		"revision": decimal(revision),
		"report": object{
			"achieved":         report.Achieved.String(),
			"replicasAsked":    report.ReplicasAsked,
			"replicasAnswered": report.ReplicasAnswered,
			"replicasAgreed":   report.ReplicasAgreed,
			"repairStarted":    report.RepairStarted,
			"coordinator":      report.Coordinator,
			"topologyEpoch":    decimal(report.TopologyEpoch),
		},
	}
}

func versionsOf(versions []kindred.Version) []object {
	objects := make([]object, len(versions))
	for i, v := range versions {
		clock := make([]object, len(v.Clock))
		for j, entry := range v.Clock {
			clock[j] = dotOf(entry)
		}
		o := object{"dot": dotOf(v.Dot), "clock": clock, "writtenAtMs": decimal(v.WrittenAt.UnixMilli())}
		if v.Deleted {
			o["deleted"] = true
		} else {
			for name, field := range valueOf(v.Value) {
				o[name] = field
			}
		}
		if !v.ExpireTime.IsZero() {
			o["expireTimeMs"] = decimal(v.ExpireTime.UnixMilli())
		}
		objects[i] = o
	}
	return objects
}

func valueOf(v kindred.Value) object {
	metadata := v.Metadata
	if metadata == nil {
		metadata = map[string]string{}
	}
	data := base64.StdEncoding.EncodeToString(v.Data)
	return object{"data": data, "contentType": v.ContentType, "metadata": metadata}
}

func dotOf(d kindred.Dot) object {
	return object{"replica": decimal(d.Replica), "epoch": d.Epoch, "counter": decimal(d.Counter)}
}

func writeResultOf(r *kindred.WriteResult) object {
	o := object{
		"context":      r.Context.String(),
		"dot":          dotOf(r.Dot),
		"versionsHeld": r.VersionsHeld,
		"revision":     decimal(r.Revision),
		"report":       writeReportOf(r.Report),
	}
	if r.Previous != nil {
		o["previous"] = getResultOf(r.Previous)
	}
	if r.Existed != nil {
		o["existed"] = *r.Existed
	}
	return o
}

func touchResultOf(r *kindred.TouchResult) object {
	o := object{"applied": r.Applied, "context": r.Context.String()}
	if r.Current != nil {
		o["current"] = getResultOf(r.Current)
	}
	if r.Applied {
		o["report"] = writeReportOf(r.Report)
	}
	return o
}

func writeReportOf(r kindred.WriteReport) object {
	return object{
		"achieved":      r.Achieved.String(),
		"acked":         r.Acked,
		"hinted":        r.Hinted,
		"synced":        r.Synced,
		"replayed":      r.Replayed,
		"coordinator":   r.Coordinator,
		"topologyEpoch": decimal(r.TopologyEpoch),
	}
}

func decimal[T int64 | uint64](n T) string { return fmt.Sprint(n) }

func pointer[T any](v T) *T { return &v }
