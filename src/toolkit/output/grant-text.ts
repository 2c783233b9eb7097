/** The text form of grants. `read,write:carts/eu-` permits reading and writing keys that start with `eu-` in the bucket `carts`. */

import { type Grant, Verb, verbToJSON } from '../../gen/kindred/v1/access.ts';
import { UsageError } from './terminal.ts';

const verbs: ReadonlyMap<string, Verb> = new Map(
  Object.values(Verb)
    .filter((verb) => verb > 0)
    .map((verb) => [verbToJSON(verb).replace('VERB_', '').toLowerCase(), verb]),
);
const all = 'all';

export function parseGrant(text: string): Grant {
  const [, names = '', bucket = '', prefix = ''] = /^([^:]+):([^/]+)(?:\/(.*))?$/s.exec(text) ?? [];
  const granted = names === all ? [...verbs.values()] : names.split(',').map((name) => verbs.get(name));
  if (bucket === '' || granted.includes(undefined)) {
    throw new UsageError(
      `--allow "${text}" must be VERBS:BUCKET or VERBS:BUCKET/PREFIX, such as read,write:carts/eu-. The verbs are ${[...verbs.keys()].join(', ')} ` +
        `and ${all}. Use * to match all buckets`,
    );
  }
  return { verbs: granted as Verb[], bucket, keyPrefix: Buffer.from(prefix) };
}

export function grantText({ verbs: granted, bucket, keyPrefix }: Grant): string {
  const names = [...verbs].filter(([, verb]) => granted.includes(verb)).map(([name]) => name);
  const what = names.length === verbs.size ? all : names.join(',');
  const prefix = Buffer.from(keyPrefix);
  // Use JSON escapes for characters that are invisible or ambiguous.
  const shown = JSON.stringify(prefix.toString()).slice(1, -1);
  return `${what}:${bucket}${prefix.length === 0 ? '' : `/${shown}`}`;
}
