/** The tests of earlier releases that the current server doesn't pass. Any other failure is a break, which must be fixed in the server. */
import type { Difference } from './outcome.ts';

export const expectedDifferences: readonly Difference[] = [
  {
    releases: ['0.5.0', '0.6.0'],
    part: 'programs',
    test: 'delete a map whose only counter has changed',
    failure: /became \[ 'status 409, counts 9', 'status 409, counts 9' \]/,
    kind: 'correction',
    why: 'The delete succeeded, although it removed nothing.',
  },
  {
    releases: ['0.5.0', '0.6.0'],
    part: 'programs',
    test: 'delete a map in which one of two counters has changed',
    failure: /became \[ 'status 409, counts 7 9', 'status 409, counts 7 9' \]/,
    kind: 'correction',
    why: 'The delete succeeded, although the changed counter kept the count that had been read.',
  },
  {
    releases: ['0.7.0'],
    part: 'programs',
    test: 'delete a map that has gained a counter',
    failure: /became \[ 'status 204, counts 0 2', 'status 204, counts 0 2' \]/,
    kind: 'correction',
    why: 'The delete failed with a conflict, although no counter that had been read had changed.',
  },
  {
    releases: ['0.5.0', '0.6.0'],
    part: 'acceptance',
    test: 'test/integration/errors.test.ts > error for a retry that a linearizable key can no longer recognize',
    failure: /expected the call to fail, but it returned \{"applied":true/,
    kind: 'correction',
    why: 'A conditional retry failed with REQUEST_FORGOTTEN, although the request history showed that it had been applied.',
  },
  {
    releases: ['0.5.0', '0.6.0'],
    part: 'acceptance',
    test: 'test/integration/tracing.test.ts > a put shows the queue, the fsync and every replica, under the span of its caller',
    failure: /\+ +n1 replica\/read\n/,
    kind: 'correction',
    why: 'Two sequential puts could become siblings. A blind put now reads first, and its trace shows that read.',
  },
  {
    releases: ['0.6.0'],
    part: 'acceptance',
    test: 'test/integration/errors.test.ts > errors for replicas that hang, fail or are down',
    failure: /- +"reason": "NOT_READY",\n\+ +"reason": "NOT_ENOUGH_REPLICAS"/,
    kind: 'internals',
    why: "The last step edits a new node's store to imitate an upgraded cluster, but a new cluster now starts with the format that it waits for.",
  },
  {
    releases: ['0.5.0', '0.6.0'],
    part: 'acceptance',
    test: 'test/integration/errors.test.ts > the tests above produced every error reason',
    failure: /^(?!.*\n[-+] +"(?!NOT_READY"|REQUEST_FORGOTTEN")).*\n- +"REQUEST_FORGOTTEN"/s,
    kind: 'internals',
    why: 'The test collects the reasons that the other tests of its file have produced, including those listed here.',
  },
];
