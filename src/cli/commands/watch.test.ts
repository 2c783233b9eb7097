import { Status as Code } from 'nice-grpc';
import { expect, test } from 'vitest';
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

const change = (key: string, state: object): object => ({
  key: { bucket: 'default', key: bytes(key) },
  state,
});
const deleted = { state: GetResponse_State.STATE_ABSENT, versions: [], context: bytes('context!') };

test('watch prints a line for each change, and goes on behind the last message when the node ends it', async () => {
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
  expect(result.err).toBe('gap: changes may be missing here\n');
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

test('watch of a bucket prints a key with a group behind its group, and a watch of the group without', async () => {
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

test('watch waits until its output is taken before it looks at the next message', async () => {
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

test('a token behind which changes were cut off is not printed', async () => {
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

test('watch goes on elsewhere when a node watches as much as it can', async () => {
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

test('watch takes a key or a prefix, and says when no node can be reached', async () => {
  expect((await run(['watch', 'a', '--prefix', 'b'])).err).toContain('choose one');
  expect((await run(['watch', 'a', '-e', '127.0.0.1:1'])).code).toBe(1);
});
