/** Grants as people write them: `read,write:carts/eu-` permits reading and writing the keys of the bucket `carts` that begin with `eu-`. */

import { type Grant, Verb, verbToJSON } from '../../gen/kindred/v1/access.ts';
import { UsageError } from './terminal.ts';

const verbs: ReadonlyMap<string, Verb> = new Map(
  Object.values(Verb)
    .filter((verb) => verb > 0)
    .map((verb) => [verbToJSON(verb).replace('VERB_', '').toLowerCase(), verb]),
);
const all = 'all';

/** Throws UsageError. */
export function parseGrant(text: string): Grant {
  const [, names = '', bucket = '', prefix = ''] = /^([^:]+):([^/]+)(?:\/(.*))?$/s.exec(text) ?? [];
  const granted = names === all ? [...verbs.values()] : names.split(',').map((name) => verbs.get(name));
  if (bucket === '' || granted.includes(undefined)) {
    throw new UsageError(
      `--allow "${text}" must be VERBS:BUCKET or VERBS:BUCKET/PREFIX, as read,write:carts/eu-. Verbs are ${[...verbs.keys()].join(', ')} ` +
        `and ${all}, and the bucket * stands for all`,
    );
  }
  return { verbs: granted as Verb[], bucket, keyPrefix: Buffer.from(prefix) };
}

export function grantText({ verbs: granted, bucket, keyPrefix }: Grant): string {
  const names = [...verbs].filter(([, verb]) => granted.includes(verb)).map(([name]) => name);
  const what = names.length === verbs.size ? all : names.join(',');
  const prefix = Buffer.from(keyPrefix);
  // What does not show, or would not be read back, is shown as JSON writes it.
  const shown = JSON.stringify(prefix.toString()).slice(1, -1);
  return `${what}:${bucket}${prefix.length === 0 ? '' : `/${shown}`}`;
}
