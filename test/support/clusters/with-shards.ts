import { type TestContext, type TestOptions, test } from 'vitest';

/** Defines a test twice: for nodes without shards, and for machines of two shards, which only the nightly run covers. */
export function testWithAndWithoutShards(
  name: string,
  options: TestOptions,
  run: (shards: number, context: TestContext) => Promise<void>,
): void {
  test(name, options, (context) => run(1, context));
  test(`${name} (two shards)`, { ...options, tags: ['slow', 'scale'] }, (context) => run(2, context));
}
