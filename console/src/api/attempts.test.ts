import { expect, test } from 'vitest';
import { Attempts, notApplied, type Write } from './attempts.ts';
import { failureOf } from './failure.ts';

/** Runs one attempt for each input, and fails it with the given error. */
async function attempt(...steps: readonly (readonly [input: string, error: Error])[]) {
  const attempts = new Attempts();
  const results = [];
  for (const [input, error] of steps) {
    const sent: Parameters<Write>[0][] = [];
    const write: Write = () => Promise.reject(error);
    const thrown = await attempts
      .run([input], () => (options) => {
        sent.push(options);
        return write(options);
      })
      .catch(failureOf);
    results.push({ sent, thrown });
  }
  return results;
}

test('retries a write whose outcome is unknown with the same request ID', async () => {
  const [first, second] = await attempt(['a', new Error('lost')], ['a', new Error('unused')]);
  const requestId = first?.sent[0]?.requestId;
  expect(first?.sent).toEqual([
    { requestId, retry: false },
    { requestId, retry: true },
  ]);
  expect(second?.sent).toEqual([]);
});

test('prepares a new write after a rejection or a change to the form', async () => {
  const results = await attempt(['a', notApplied('no')], ['a', new Error('lost')], ['b', new Error('lost')]);
  const sent = results.flatMap((result) => result.sent);
  expect(sent.map(({ retry }) => retry)).toEqual([false, false, false]);
  expect(new Set(sent.map(({ requestId }) => String(requestId))).size).toBe(3);
});

test('the outcome stays unknown if a retry is rejected', async () => {
  const attempts = new Attempts();
  const write: Write = ({ retry }) =>
    Promise.reject(retry ? notApplied('the node is overloaded') : new Error('lost'));
  await expect(attempts.run([], () => write)).rejects.toThrow('lost');
  const failure = await attempts.run([], () => write).catch(failureOf);
  expect(failure).toMatchObject({ message: 'The node is overloaded.', detail: undefined });
});
