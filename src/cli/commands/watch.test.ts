import { Status as Code, ServerError } from 'nice-grpc';
import { beforeEach, expect, test } from 'vitest';
import { skipDelays } from '../../../test/support/fakes/process-clock.ts';
import {
  bytes,
  CONTEXT_TEXT,
  failureOf,
  found,
  raced,
  useScriptedNode,
} from '../../../test/support/fakes/scripted-node.ts';
import { GetResponse_State } from '../../gen/kindred/v1/kv.ts';
import { ErrorReason } from '../../gen/kindred/v1/types.ts';

const { node, run } = useScriptedNode();
// A watch waits this long before it reconnects.
beforeEach(() => skipDelays(500));

const change = (key: string, state: object): object => ({
  key: { bucket: 'default', key: bytes(key) },
  state,
});
const deleted = { state: GetResponse_State.STATE_ABSENT, versions: [], context: bytes('context!') };

test('watch prints one line per change, and resumes after the last message if the node ends the stream', async () => {
  node.responses.watch = ({ resumeToken }) =>
    resumeToken.length === 0
      ? [
          { resumeToken: bytes('first') },
          { changes: [change('a', found('red')), change('b', raced())], resumeToken: bytes('second') },
        ]
      : [
          {
            changes: [change('a', deleted), change('z', found('too many'))],
            gap: true,
            resumeToken: bytes('third'),
          },
        ];
  const result = await run(['watch', '--prefix', 'x/', '-b', 'shop', '--count', '3']);
  expect(result.out).toBe(
    '"a": "red"\n"b": "milk\\neggs\\n" | "milk\\nbread and butter\\n"\n"a": (deleted)\n',
  );
  expect(result.err).toBe('gap: changes may have been missed\n');
  expect(result.code).toBe(0);
  expect(node.asked.watches.map(({ resumeToken }) => Buffer.from(resumeToken).toString())).toEqual([
    '',
    'second',
  ]);
  expect(node.asked.watches[0]?.target).toMatchObject({
    $case: 'range',
    value: { bucket: 'shop', prefix: bytes('x/') },
  });
});

test('watch prints the group before each key, except with --group', async () => {
  const key = { bucket: 'default', group: bytes('ann'), groupKey: bytes('1') };
  node.responses.watch = () => [{ changes: [{ key, state: found('red') }], resumeToken: bytes('t') }];
  expect((await run(['watch', '--count', '1'])).out).toBe('"ann" "1": "red"\n');
  expect((await run(['watch', '--group', 'ann', '--count', '1'])).out).toBe('"1": "red"\n');
});

test('watch --json prints each message on a line', async () => {
  node.responses.watch = () => [
    {
      changes: [change('a', found('red'))],
      synced: true,
      resumeToken: bytes('t'),
      completeUntil: { seconds: 5, nanos: 0 },
    },
  ];
  const result = await run(['watch', 'a', '--json', '--include-current', '--count', '1', '--resume', 'eHh4']);
  expect(result.json()).toMatchObject({
    changes: [
      { key: { text: 'a' }, state: 'found', versions: [{ value: { text: 'red' } }], context: CONTEXT_TEXT },
    ],
    gap: false,
    synced: true,
    completeUntil: '1970-01-01T00:00:05.000000Z',
    resumeToken: 'dA',
  });
  expect(node.asked.watches).toMatchObject([{ includeCurrent: true, resumeToken: bytes('xxx') }]);
});

test('watch waits for its output to drain before it reads the next message', async () => {
  node.responses.watch = () => [
    { changes: [change('a', found('red'))] },
    { changes: [change('a', deleted)] },
  ];
  let taken = 0;
  const outTaken = async (): Promise<void> => {
    await new Promise((resolve) => setImmediate(resolve));
    taken++;
  };
  await run(['watch', 'a', '--count', '2'], { outTaken });
  expect(taken).toBe(2);
});

test('does not print the resume token of a truncated message', async () => {
  node.responses.watch = () => [
    { resumeToken: bytes('first') },
    {
      changes: [change('a', found('1')), change('b', found('2'))],
      synced: true,
      resumeToken: bytes('second'),
    },
  ];
  const result = await run(['watch', '--json', '--count', '1']);
  const last = JSON.parse(result.out.trimEnd().split('\n').at(-1) ?? '');
  expect(last).toMatchObject({ changes: [{ key: { text: 'a' }, replayed: false }], synced: false });
  expect(last.resumeToken).toBe(Buffer.from('first').toString('base64url'));
});

test('watch fails over if a node has reached its watch limit', async () => {
  const full = failureOf(Code.RESOURCE_EXHAUSTED, '100 ranges are watched', {
    reason: ErrorReason.ERROR_REASON_NODE_OVERLOADED,
  });
  node.responses.watch = (_, context) => {
    const { length } = node.asked.watches;
    if (length === 2) full(context);
    return [{ changes: [change('a', found(String(length)))], resumeToken: bytes('t') }];
  };
  const result = await run(['watch', '--count', '2']);
  expect(result.out).toBe('"a": "1"\n"a": "3"\n');
});

test.each([Code.CANCELLED, Code.INTERNAL])(
  'watch resumes if a proxy ends its stream with code %i',
  async (code) => {
    node.responses.watch = () => {
      const { length } = node.asked.watches;
      if (length === 2) throw new ServerError(code, 'the stream was reset');
      return [{ changes: [change('a', found(String(length)))], resumeToken: bytes('t') }];
    };
    expect(await run(['watch', '--count', '2'])).toMatchObject({ code: 0, out: '"a": "1"\n"a": "3"\n' });
  },
);

test.each([
  [Code.INTERNAL, ErrorReason.ERROR_REASON_UNSPECIFIED],
  [Code.RESOURCE_EXHAUSTED, ErrorReason.ERROR_REASON_TOO_LARGE],
])("watch doesn't resume after a node's permanent error with code %i", async (code, reason) => {
  node.responses.watch = (_, context) => {
    const { length } = node.asked.watches;
    if (length === 2) failureOf(code, 'permanent', { reason })(context);
    return [{ changes: [change('a', found(String(length)))], resumeToken: bytes('t') }];
  };
  expect(await run(['watch', '--count', '2'])).toMatchObject({ code: 1, out: '"a": "1"\n' });
});

test('watch reports an outage once, and prints the command that resumes it if it fails', async () => {
  const reason = ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS;
  node.responses.watch = (_, context) => {
    const { length } = node.asked.watches;
    if (length > 3) failureOf(Code.INTERNAL, 'permanent', { reason })(context);
    if (length > 1) failureOf(Code.UNAVAILABLE, 'no quorum', { reason })(context);
    return [{ resumeToken: bytes('t') }];
  };
  const { code, err } = await run(['watch', '--prefix', 'x/']);
  expect(code).toBe(1);
  expect(err.match(/interrupted.*no quorum/g)).toHaveLength(1);
  expect(err).toMatch(/To resume: kindred watch --prefix x\/ .*--resume dA/);
});

test('watch accepts a key or a prefix, and reports when no node is reachable', async () => {
  expect((await run(['watch', 'a', '--prefix', 'b'])).err).toContain('cannot be used together');
  expect((await run(['watch', 'a', '-e', '127.0.0.1:1'])).code).toBe(1);
});

test('--report-expiry also asks for the current values', async () => {
  node.responses.watch = () => [{ changes: [{ key: { key: bytes('a') } }] }];
  expect((await run(['watch', '--report-expiry', '--count', '1'])).code).toBe(0);
  expect(node.asked.watches).toMatchObject([{ reportExpiry: true, includeCurrent: true }]);
});
