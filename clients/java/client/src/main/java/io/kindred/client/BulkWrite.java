package io.kindred.client;

import io.grpc.Status;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** Writes any number of keys, one batch after another, and stops after a batch has a failure. */
final class BulkWrite {

  private static final int BATCH_ITEMS_MAX = 1000;

  /** A batch must finish within one timeout, so it stays well below the server's 4 MiB. */
  private static final int BATCH_BYTES_MAX = 1 << 20;

  private BulkWrite() {}

  /** Throws a {@link BulkWriteException} unless every mutation is applied. */
  static void run(KindredClient client, Map<String, Mutation> byKey) {
    List<String> keys = List.copyOf(byKey.keySet());
    List<Mutation> mutations = List.copyOf(byKey.values());
    Map<String, KindredException> failed = new LinkedHashMap<>();
    int sent = 0;
    while (sent < keys.size() && failed.isEmpty()) {
      int end = batchEnd(mutations, sent);
      try {
        for (BatchItem<WriteResult> item : client.batchWrite(mutations.subList(sent, end))) {
          if (item instanceof BatchItem.Failure<WriteResult> failure) {
            failed.put(keys.get(sent + failure.index()), failure.error());
          }
        }
      } catch (KindredException e) {
        keys.subList(sent, end).forEach(key -> failed.put(key, e));
      }
      sent = end;
    }
    if (!failed.isEmpty()) {
      throw failure(keys, sent, failed);
    }
  }

  private static int batchEnd(List<Mutation> mutations, int start) {
    int limit = Math.min(mutations.size(), start + BATCH_ITEMS_MAX);
    long bytes = bytesOf(mutations.get(start));
    for (int end = start + 1; end < limit; end++) {
      bytes += bytesOf(mutations.get(end));
      if (bytes > BATCH_BYTES_MAX) {
        return end;
      }
    }
    return limit;
  }

  private static long bytesOf(Mutation mutation) {
    long bytes = mutation.key().key().size();
    return mutation instanceof Mutation.Put put
        ? bytes + Requests.value(put.value()).getSerializedSize()
        : bytes;
  }

  private static BulkWriteException failure(
      List<String> keys, int sent, Map<String, KindredException> failed) {
    KindredException unsent =
        new KindredException(
            "the key was not sent, because an earlier batch had a failure",
            Status.Code.ABORTED,
            WriteOutcome.NOT_APPLIED);
    keys.subList(sent, keys.size()).forEach(key -> failed.put(key, unsent));
    boolean isUnchanged =
        failed.size() == keys.size()
            && failed.values().stream().allMatch(one -> one.outcome() == WriteOutcome.NOT_APPLIED);
    Map.Entry<String, KindredException> first = failed.entrySet().iterator().next();
    String message =
        "%d of %d keys were not definitely written, such as %s: %s"
            .formatted(failed.size(), keys.size(), first.getKey(), first.getValue().getMessage());
    return new BulkWriteException(
        message, isUnchanged ? WriteOutcome.NOT_APPLIED : WriteOutcome.UNKNOWN, failed);
  }
}
