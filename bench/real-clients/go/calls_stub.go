package main

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"strconv"
	"time"

	kv "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// The most keys that a batch or a pipeline message can have.
const batchKeysMax = 1000

var (
	yes      = true
	isAbsent = &kv.Condition{Test: &kv.Condition_Absent{Absent: true}}
)

func (s store) callStub(c *call) (int, error) {
	// Canceling the context ends the streams that a call leaves open.
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	connection := s.nextConnection()
	stub, history := kv.NewKeyValueServiceClient(connection), kv.NewHistoryServiceClient(connection)
	key, keyRange := c.stubKey(c.key), &kv.KeyRange{Bucket: c.bucket, Prefix: []byte(c.prefix)}
	put := &kv.PutRequest{Key: key, Value: &kv.Value{Data: c.value}}
	update := func(change *kv.Change) (*kv.MergedValue, error) {
		response, err := stub.Update(ctx, &kv.UpdateRequest{Key: key, Changes: []*kv.Change{change}})
		return response.GetValue(), err
	}
	scan := &kv.ScanRequest{Range: keyRange, Content: kv.ScanRequest_CONTENT_KEYS, Limit: uint64(c.number)}
	switch c.name {
	case "get":
		response, err := stub.Get(ctx, &kv.GetRequest{Key: key})
		return stateSize(response), err
	case "has":
		response, err := stub.Get(ctx, &kv.GetRequest{Key: key, Options: &kv.ReadOptions{OmitData: true}})
		return oneIf(response.GetState() == kv.GetResponse_STATE_FOUND, err)
	case "put":
		return 1, errorOf(stub.Put(ctx, put))
	case "delete":
		return 1, errorOf(stub.Delete(ctx, &kv.DeleteRequest{Key: key}))
	case "take":
		response, err := stub.Delete(ctx, &kv.DeleteRequest{Key: key, ReturnPrevious: &yes})
		return stateSize(response.GetPrevious()), err
	case "touch":
		response, err := stub.Touch(ctx, &kv.TouchRequest{Key: key, Expiry: &kv.TouchRequest_Ttl{Ttl: durationpb.New(touchTTL)}})
		return oneIf(response.GetApplied(), err)
	case "put-if-absent", "compare-and-set":
		put.Condition = isAbsent
		if c.number > 0 {
			put.Condition = isAtRevision(uint64(c.number))
		}
		response, err := stub.Put(ctx, put)
		return oneIf(response.GetApplied(), err)
	case "get-many":
		return sumBatches(each(c.number, c.stubKeyAt), func(keys []*kv.Key) (int, error) {
			return drain(messages(stub.BatchGet(ctx, &kv.BatchGetRequest{Keys: keys})), func(item *kv.BatchGetResponse) int { return stateSize(item.Result) })
		})
	case "get-together":
		response, err := stub.TransactGet(ctx, &kv.TransactGetRequest{Keys: each(c.number, c.stubKeyAt)})
		return sum(response.GetResults(), stateSize), err
	case "put-many", "delete-many":
		mutationAt := c.stubPutAt
		if c.name == "delete-many" {
			mutationAt = func(at int) *kv.Mutation {
				return &kv.Mutation{Op: &kv.Mutation_Delete{Delete: &kv.DeleteRequest{Key: c.stubKeyAt(at)}}}
			}
		}
		return sumBatches(each(c.number, mutationAt), func(batch []*kv.Mutation) (int, error) {
			results := messages(stub.BatchWrite(ctx, &kv.BatchWriteRequest{Mutations: batch}))
			return drain(results, func(item *kv.BatchWriteResponse) int { return successes(item.Status) })
		})
	case "pipeline":
		return c.pipelineInStub(ctx, stub)
	case "transact":
		checks := each(c.number, func(at int) *kv.Check {
			return &kv.Check{Key: c.stubKeyAt(at), Test: &kv.Check_Condition{Condition: isAbsent}}
		})
		response, err := stub.Transact(ctx, &kv.TransactRequest{Checks: checks, Mutations: each(c.number, c.stubPutAt)})
		return len(response.GetRevisions()), err
	case "add":
		value, err := update(increment())
		return int(value.GetCount()), err
	case "add-field":
		value, err := update(increment("0"))
		return int(value.GetFields()["0"].GetCount()), err
	case "add-members":
		members := each(c.number, func(at int) []byte { return []byte(c.memberAt(at)) })
		return c.number, errorOf(update(&kv.Change{Change: &kv.Change_Set{Set: &kv.SetChange{Add: members}}}))
	case "members":
		response, err := stub.Get(ctx, &kv.GetRequest{Key: key})
		return sum(response.GetVersions(), func(version *kv.Version) int { return len(version.GetMerged().GetSet().GetMembers()) }), err
	case "assign":
		return 1, errorOf(update(&kv.Change{Change: &kv.Change_Assign{Assign: put.Value}}))
	case "lock":
		return c.lockInStub(ctx, stub)
	case "watch", "notify":
		changes := 0
		request := &kv.WatchRequest{Target: &kv.WatchRequest_Range{Range: keyRange}, IncludeCurrent: c.name == "watch"}
		for message, err := range messages(kv.NewWatchServiceClient(connection).Watch(ctx, request)) {
			changes += len(message.GetChanges())
			switch {
			case err != nil || message.Synced && c.name == "watch":
				return changes, err
			case changes > 0 && c.name == "notify":
				return stateSize(message.Changes[0].State), nil
			case message.Synced:
				c.start = time.Now()
				if _, err := stub.Put(ctx, put); err != nil {
					return 0, err
				}
			}
		}
		return 0, nil
	case "list":
		scan.Content = kv.ScanRequest_CONTENT_VERSIONS
		return drain(messages(stub.Scan(ctx, scan)), func(page *kv.ScanResponse) int {
			return sum(page.Rows, func(row *kv.ScanRow) int { return stateSize(row.Result) })
		})
	case "keys", "values", "folders":
		if c.name == "values" {
			scan.Content = kv.ScanRequest_CONTENT_VERSIONS
		} else if c.name == "folders" {
			scan.Delimiter = []byte("/")
		}
		return drain(messages(stub.Scan(ctx, scan)), func(page *kv.ScanResponse) int { return len(page.Rows) })
	case "count":
		scan.Content = kv.ScanRequest_CONTENT_COUNT
		page, err := last(messages(stub.Scan(ctx, scan)))
		return int(page.GetProgress().GetRows()), err
	case "delete-prefix":
		operations := kv.NewOperationServiceClient(connection)
		started, err := operations.StartDelete(ctx, &kv.StartDeleteRequest{Range: keyRange})
		if err != nil {
			return 0, err
		}
		ended, err := last(messages(operations.WatchOperation(ctx, &kv.WatchOperationRequest{Id: started.Operation.Id})))
		return int(ended.GetOperation().GetCounters()["keys_deleted"]), err
	case "history", "get-at":
		request := &kv.GetHistoryRequest{Key: key}
		if c.name == "get-at" {
			request.At = &kv.HistoryPoint{Point: &kv.HistoryPoint_Version{Version: strconv.Itoa(c.number)}}
		}
		response, err := history.GetHistory(ctx, request)
		return sum(response.GetEntries(), func(entry *kv.HistoryEntry) int { return len(entry.GetValue().GetData()) }), err
	case "revert":
		response, err := history.Revert(ctx, &kv.RevertRequest{Key: key})
		return oneIf(response.GetOutcome() == kv.RevertOutcome_REVERT_OUTCOME_RESTORED, err)
	case "revert-prefix":
		request := &kv.RevertRangeRequest{Range: keyRange, To: timestamppb.New(time.UnixMilli(int64(c.number)))}
		return drain(messages(history.RevertRange(ctx, request)), func(page *kv.RevertRangeResponse) int {
			return len(slices.DeleteFunc(page.Keys, func(key *kv.RevertedKey) bool { return key.Outcome != kv.RevertOutcome_REVERT_OUTCOME_RESTORED }))
		})
	}
	return 0, errors.New("a stub has no call " + c.name)
}

// pipelineInStub keeps one full message in flight, which is about as many operations as a library allows.
func (c *call) pipelineInStub(ctx context.Context, stub kv.KeyValueServiceClient) (int, error) {
	stream, err := stub.Pipeline(ctx)
	if err != nil {
		return 0, err
	}
	operations := each(c.number, func(at int) *kv.Operation {
		return &kv.Operation{Id: uint64(at + 1), Op: &kv.Operation_Put{Put: c.stubPutAt(at).GetPut()}}
	})
	return sumBatches(operations, func(batch []*kv.Operation) (applied int, err error) {
		err = stream.Send(&kv.PipelineRequest{Operations: batch})
		for left := len(batch); left > 0 && err == nil; {
			var response *kv.PipelineResponse
			response, err = stream.Recv()
			left -= len(response.GetResults())
			applied += sum(response.GetResults(), func(result *kv.OperationResult) int { return successes(result.Status) })
		}
		return applied, err
	})
}

func (c *call) lockInStub(ctx context.Context, stub kv.KeyValueServiceClient) (int, error) {
	key, expiry := c.stubKey(c.prefix), &kv.PutRequest_Ttl{Ttl: durationpb.New(lockTTL)}
	taken, err := stub.Put(ctx, &kv.PutRequest{Key: key, Value: &kv.Value{}, Condition: isAbsent, Expiry: expiry})
	if !taken.GetApplied() {
		return 0, err
	}
	var attached *kv.TransactResponse
	if c.number > 0 {
		lease := &kv.Lease{Key: key, Revision: taken.GetRevision()}
		if attached, err = stub.Transact(ctx, &kv.TransactRequest{Mutations: each(c.number, c.stubPutAt), Lease: lease}); err != nil {
			return 0, err
		}
	}
	return 1 + len(attached.GetRevisions()), errorOf(stub.Delete(ctx, &kv.DeleteRequest{Key: key, Condition: isAtRevision(taken.GetRevision())}))
}

func (c *call) stubKey(key string) *kv.Key { return &kv.Key{Bucket: c.bucket, Key: []byte(key)} }

func (c *call) stubKeyAt(at int) *kv.Key { return c.stubKey(c.keyAt(at)) }

func (c *call) stubPutAt(at int) *kv.Mutation {
	return &kv.Mutation{Op: &kv.Mutation_Put{Put: &kv.PutRequest{Key: c.stubKeyAt(at), Value: &kv.Value{Data: c.valueAt(at)}}}}
}

func isAtRevision(revision uint64) *kv.Condition {
	return &kv.Condition{Test: &kv.Condition_Revision{Revision: revision}}
}

func increment(path ...string) *kv.Change {
	return &kv.Change{Path: path, Change: &kv.Change_Count{Count: 1}}
}

func stateSize(state *kv.GetResponse) int {
	return sum(state.GetVersions(), func(version *kv.Version) int { return len(version.GetValue().GetData()) })
}

func successes(status *kv.ItemStatus) int {
	if status.GetCode() != 0 {
		return 0
	}
	return 1
}

// sumBatches sends the items in batches, one after another, and adds up the results.
func sumBatches[T any](items []T, send func([]T) (int, error)) (total int, err error) {
	for batch := range slices.Chunk(items, batchKeysMax) {
		figure, err := send(batch)
		if err != nil {
			return 0, err
		}
		total += figure
	}
	return total, nil
}

// messages yields the messages of a stream, or the error that prevented or ended it.
func messages[T any](stream grpc.ServerStreamingClient[T], err error) iter.Seq2[*T, error] {
	return func(yield func(*T, error) bool) {
		for err == nil {
			var message *T
			if message, err = stream.Recv(); err == io.EOF || err == nil && !yield(message, nil) {
				return
			}
		}
		yield(nil, err)
	}
}

func last[T any](all iter.Seq2[*T, error]) (message *T, err error) {
	for message, err = range all {
	}
	return message, err
}
