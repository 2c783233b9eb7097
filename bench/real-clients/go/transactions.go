package main

import (
	"errors"
	"strconv"

	kindred "github.com/kindred-db/kindred/clients/go"
	etcd "go.etcd.io/etcd/client/v3"
)

// The stock counts down from zero, so that it needs no setup. It never reaches its minimum.
const stock, stockMin = "stock", -1_000_000_000

var errNotApplied = errors.New("a check of the transaction failed")

func (w *workload) twoKeys() (a, b string) {
	for a == b {
		a, b = w.nextKey(), w.nextKey()
	}
	return a, b
}

func (w *workload) twoPuts(a, b string) *kindred.Transaction[kindred.Value] {
	return w.kindred.Transaction(linearizable).Put(a, kindred.Value{Data: w.value()}).Put(b, kindred.Value{Data: w.value()})
}

// checkAndPut overwrites two keys on the condition that both exist.
func (w *workload) checkAndPut() error {
	a, b := w.twoKeys()
	if w.kindred != nil {
		return commit(w.twoPuts(a, b).Check(a, kindred.IfPresent()).Check(b, kindred.IfPresent()))
	}
	response, err := w.etcd.Txn(ctx).
		If(etcd.Compare(etcd.Version(a), ">", 0), etcd.Compare(etcd.Version(b), ">", 0)).
		Then(etcd.OpPut(a, string(w.value())), etcd.OpPut(b, string(w.value()))).Commit()
	if err == nil && !response.Succeeded {
		return errNotApplied
	}
	return err
}

func (w *workload) getTogether() error {
	a, b := w.twoKeys()
	if w.kindred != nil {
		return errorOf(w.kindred.GetTogether(ctx, linearizable, a, b))
	}
	return errorOf(w.etcd.Txn(ctx).Then(etcd.OpGet(a), etcd.OpGet(b)).Commit())
}

// order stores an order and takes one item from the stock that all callers share.
func (w *workload) order() error {
	key, value := newKey(), w.value()
	if w.kindred != nil {
		return commit(w.kindred.Transaction(linearizable).
			CheckAtLeast(stock, stockMin).Add(stock, -1).Put(key, kindred.Value{Data: value}))
	}
	for {
		read, err := w.etcd.Get(ctx, stock)
		if err != nil {
			return err
		}
		left, revision := 0, int64(0)
		if len(read.Kvs) > 0 {
			revision = read.Kvs[0].ModRevision
			if left, err = strconv.Atoi(string(read.Kvs[0].Value)); err != nil {
				return err
			}
		}
		response, err := w.etcd.Txn(ctx).If(etcd.Compare(etcd.ModRevision(stock), "=", revision)).
			Then(etcd.OpPut(stock, strconv.Itoa(left-1)), etcd.OpPut(key, string(value))).Commit()
		if err != nil || response.Succeeded {
			return err
		}
	}
}

func commit(transaction *kindred.Transaction[kindred.Value]) error {
	result, err := transaction.Commit(ctx)
	if err == nil && !result.Applied {
		return errNotApplied
	}
	return err
}
