package main

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// A transaction can have 128 operations and 1.5 MiB.
const etcdBatchKeys, etcdBatchBytes = 125, 1 << 20

// The program takes all of its locks with one session, whose creation isn't timed.
var lockSession *concurrency.Session

func (s store) callEtcd(c *call) (int, error) {
	client := s.etcd
	put := etcd.OpPut(c.key, string(c.value))
	limit := etcd.WithLimit(int64(c.number))
	switch c.name {
	case "get":
		return s.readEtcd(valueBytes, c.key)
	case "get-at":
		return s.readEtcd(valueBytes, c.key, etcd.WithRev(int64(c.number)))
	case "has":
		return s.readEtcd(keyCount, c.key, etcd.WithCountOnly())
	case "revision":
		return s.readEtcd(sumOf(func(pair *mvccpb.KeyValue) int { return int(pair.ModRevision) }), c.key)
	case "expires":
		return s.readEtcd(sumOf(func(pair *mvccpb.KeyValue) int { return int(min(1, uint64(pair.Lease))) }), c.key)
	case "list":
		return s.readEtcd(valueBytes, c.prefix, etcd.WithPrefix())
	case "keys":
		return s.readEtcd(sumOf(one), c.prefix, etcd.WithPrefix(), limit, etcd.WithKeysOnly())
	case "values", "export":
		return s.readEtcd(sumOf(one), c.prefix, etcd.WithPrefix(), limit)
	case "count":
		return s.readEtcd(keyCount, c.prefix, etcd.WithPrefix(), etcd.WithCountOnly())
	case "put":
		return 1, errorOf(client.Do(ctx, put))
	case "delete":
		return s.deleteInEtcd(c.key)
	case "delete-prefix":
		return s.deleteInEtcd(c.prefix, etcd.WithPrefix())
	case "take":
		response, err := client.Delete(ctx, c.key, etcd.WithPrevKV())
		if err != nil {
			return 0, err
		}
		return sum(response.PrevKvs, pairSize), nil
	case "touch":
		// A key gets a new expiration time from a new lease.
		lease, err := client.Grant(ctx, int64(touchTTL.Seconds()))
		if err != nil {
			return 0, err
		}
		return 1, errorOf(client.Put(ctx, c.key, "", etcd.WithIgnoreValue(), etcd.WithLease(lease.ID)))
	case "update":
		revision, err := s.callEtcd(&call{name: "revision", key: c.key})
		if err != nil {
			return 0, err
		}
		return s.commitInEtcd([]etcd.Cmp{hasRevision(c.key, revision)}, put)
	case "put-if-absent", "compare-and-set":
		return s.commitInEtcd([]etcd.Cmp{hasRevision(c.key, c.number)}, put)
	case "transact":
		return s.commitInEtcd(each(c.number, func(at int) etcd.Cmp { return hasRevision(c.keyAt(at), 0) }), each(c.number, c.etcdPutAt)...)
	case "get-many", "get-together":
		var bytes atomic.Int64
		_, err := s.batchInEtcd(c, func(at int) etcd.Op { return etcd.OpGet(c.keyAt(at)) }, func(response *etcd.TxnResponse) {
			for _, read := range response.Responses {
				bytes.Add(int64(sum(read.GetResponseRange().Kvs, pairSize)))
			}
		})
		return int(bytes.Load()), err
	case "fill", "put-many", "pipeline", "import":
		return s.batchInEtcd(c, c.etcdPutAt, nil)
	case "delete-many":
		return s.batchInEtcd(c, func(at int) etcd.Op { return etcd.OpDelete(c.keyAt(at)) }, nil)
	case "lock":
		return s.lockInEtcd(c)
	case "watch", "mirror", "notify":
		return s.watchInEtcd(c)
	}
	return 0, errors.New("etcd has no call " + c.name)
}

func (c *call) etcdPutAt(at int) etcd.Op { return etcd.OpPut(c.keyAt(at), string(c.valueAt(at))) }

// hasRevision with the revision 0 checks that the key is absent.
func hasRevision(key string, revision int) etcd.Cmp {
	return etcd.Compare(etcd.ModRevision(key), "=", revision)
}

func pairSize(pair *mvccpb.KeyValue) int { return len(pair.Value) }

func valueBytes(response *etcd.GetResponse) int { return sum(response.Kvs, pairSize) }

func keyCount(response *etcd.GetResponse) int { return int(response.Count) }

func sumOf(figureOf func(*mvccpb.KeyValue) int) func(*etcd.GetResponse) int {
	return func(response *etcd.GetResponse) int { return sum(response.Kvs, figureOf) }
}

func (s store) readEtcd(figureOf func(*etcd.GetResponse) int, key string, options ...etcd.OpOption) (int, error) {
	response, err := s.etcd.Get(ctx, key, options...)
	if err != nil {
		return 0, err
	}
	return figureOf(response), nil
}

func (s store) deleteInEtcd(key string, options ...etcd.OpOption) (int, error) {
	response, err := s.etcd.Delete(ctx, key, options...)
	if err != nil {
		return 0, err
	}
	return int(response.Deleted), nil
}

// commitInEtcd returns the number of writes that were applied.
func (s store) commitInEtcd(checks []etcd.Cmp, writes ...etcd.Op) (int, error) {
	response, err := s.etcd.Txn(ctx).If(checks...).Then(writes...).Commit()
	if err != nil {
		return 0, err
	}
	return len(response.Responses), nil
}

// batchInEtcd sends one operation for each key, in four concurrent transactions at a time.
func (s store) batchInEtcd(c *call, operationAt func(int) etcd.Op, read func(*etcd.TxnResponse)) (int, error) {
	batchKeys := min(etcdBatchKeys, max(1, etcdBatchBytes*c.number/max(1, c.bytes)))
	return c.inBatches(batchKeys, 4, func(batch []int) error {
		response, err := s.etcd.Txn(ctx).Then(each(len(batch), func(at int) etcd.Op { return operationAt(batch[at]) })...).Commit()
		if err == nil && read != nil {
			read(response)
		}
		return err
	})
}

// lockInEtcd uses a mutex if there are no keys to attach, and otherwise a lease.
func (s store) lockInEtcd(c *call) (int, error) {
	if c.number == 0 {
		if lockSession == nil {
			session, err := concurrency.NewSession(s.etcd, concurrency.WithTTL(3600))
			if err != nil {
				return 0, err
			}
			lockSession, c.start = session, time.Now()
		}
		mutex := concurrency.NewMutex(lockSession, c.prefix)
		if err := mutex.Lock(ctx); err != nil {
			return 0, err
		}
		return 1, mutex.Unlock(ctx)
	}
	lease, err := s.etcd.Grant(ctx, int64(lockTTL.Seconds()))
	if err != nil {
		return 0, err
	}
	attached, err := s.commitInEtcd(nil, each(c.number, func(at int) etcd.Op {
		return etcd.OpPut(c.keyAt(at), string(c.valueAt(at)), etcd.WithLease(lease.ID))
	})...)
	return 1 + attached, errors.Join(err, errorOf(s.etcd.Revoke(ctx, lease.ID)))
}

// watchInEtcd reads the current keys, and then watches from the next revision.
func (s store) watchInEtcd(c *call) (int, error) {
	current, err := s.etcd.Get(ctx, c.prefix, etcd.WithPrefix())
	if err != nil {
		return 0, err
	}
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	events := s.etcd.Watch(watching, c.prefix, etcd.WithPrefix(), etcd.WithRev(current.Header.Revision+1), etcd.WithCreatedNotify())
	if created := <-events; !created.Created {
		return 0, errors.Join(errors.New("the watch didn't start"), created.Err())
	}
	switch c.name {
	case "watch":
		return len(current.Kvs), nil
	case "mirror":
		copied := make(map[string]*mvccpb.KeyValue, len(current.Kvs))
		for _, pair := range current.Kvs {
			copied[string(pair.Key)] = pair
		}
		return sum(current.Kvs, func(pair *mvccpb.KeyValue) int { return pairSize(copied[string(pair.Key)]) }), nil
	}
	c.start = time.Now()
	if err := s.put(c.bucket, c.key, c.value); err != nil {
		return 0, err
	}
	message := <-events
	return sum(message.Events, func(event *etcd.Event) int { return pairSize(event.Kv) }), message.Err()
}
