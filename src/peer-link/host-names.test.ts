import type { LookupAddress } from 'node:dns';
import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { HostNames } from './host-names.ts';

test('attempts share a slow lookup, and use its result until DNS has a newer one', async () => {
  const env = new FakeEnv();
  const lookups: PromiseWithResolvers<LookupAddress[]>[] = [];
  const names = new HostNames(env.timers, () => {
    const lookup = Promise.withResolvers<LookupAddress[]>();
    lookups.push(lookup);
    return lookup.promise;
  });
  const problems: (string | undefined)[] = [];
  const attempt = (meanwhile = (): void => {}): Promise<unknown> =>
    new Promise((resolve) => {
      names.lookupFor((problem) => problems.push(problem?.text))('db2', {}, (error, address) =>
        resolve(error?.code ?? address),
      );
      meanwhile();
    });
  const find = (address: string) => () => lookups.at(-1)?.resolve([{ address, family: 4 }]);
  const fail = (code: string) => () => lookups.at(-1)?.reject({ code });

  expect(await attempt(fail('ENOTFOUND'))).toBe('ENOTFOUND');
  expect(await Promise.all([attempt(), attempt(find('10.0.0.2'))])).toEqual(['10.0.0.2', '10.0.0.2']);
  expect(lookups).toHaveLength(2);
  expect(await attempt(() => env.advance(250))).toBe('10.0.0.2');
  expect(problems.at(-1)).toBe('the DNS lookup of db2 has not finished');
  expect(await attempt(fail('EAI_AGAIN'))).toBe('10.0.0.2');
  expect(await attempt(find('10.0.0.7'))).toBe('10.0.0.7');
  expect(problems.at(-1)).toBeUndefined();
  expect(await attempt(fail('ENOTFOUND'))).toBe('10.0.0.7');
});
