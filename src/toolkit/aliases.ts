/** Maps command names from other key-value stores to their Kindred equivalents. */

const aliases: ReadonlyMap<string, string> = new Map([
  ['set', 'put'],
  ['del', 'delete'],
  ['rm', 'delete'],
  ['keys', 'scan'],
  ['list', 'scan'],
  ['bucket list', 'buckets'],
  ['bucket ls', 'buckets'],
]);

export const ALIAS_HELP: string = `\nAliases:\n${[...Map.groupBy(aliases, ([, command]) => command)]
  .map(([command, pairs]) => `  ${command}: ${pairs.map(([alias]) => alias).join(', ')}`)
  .join('\n')}`;

/** Replaces a leading alias with its command. */
export function expandAlias(args: readonly string[]): readonly string[] {
  for (const length of [1, 2]) {
    const command = aliases.get(args.slice(0, length).join(' '));
    if (command !== undefined) return [command, ...args.slice(length)];
  }
  return args;
}
