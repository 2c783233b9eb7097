/**
 * Expands the placeholders in a case file at run time.
 *
 *     "$name"                            the value of the variable
 *     "... ${name} ..."                  the variable, interpolated into a string
 *     {"$list": 200, "of": ...}          a list of copies, in which ${i} counts from 0
 *     {"$item": "$contexts"}             within a copy, item ${i} of the variable
 *     {"$requestId": "w"}                16 random bytes, which are the same for each use of the name in a case
 *     {"$repeat": "x", "times": 1024}    repeated bytes
 *     {"$text": "x", "times": 1024}      repeated text
 *     {"$base64": "AP8="}                literal bytes
 *     {"$key": "a"}                      a key outside a `key` field, such as an item of a list
 *     {"$binaryKey": "a"}                a key unique to the case that ends with all 256 byte values
 *     {"$damaged": "$context"}           the same bytes with one bit flipped
 *
 * `key`, `prefix`, `start`, `end` and `data` are text in the file and base64 on the wire. All but `data` get a per-case prefix.
 *
 * Every case starts with the variables `n1`, `n2` and `n3` (the addresses of the proxies) and `newBucket` (an unused bucket name).
 */

import { randomBytes } from 'node:crypto';

export type Json = null | boolean | number | string | readonly Json[] | { readonly [name: string]: Json };
export type JsonObject = { readonly [name: string]: Json };

export class Variables {
  readonly #values = new Map<string, Json>();
  readonly #keyPrefix: string;

  /** `keyPrefix` makes the case's keys unique. */
  constructor(keyPrefix: string) {
    this.#keyPrefix = keyPrefix;
  }

  set(name: string, value: Json): void {
    this.#values.set(name, value);
  }

  get(name: string): Json {
    const value = this.#values.get(name);
    if (value === undefined) throw new Error(`the case uses $${name}, which no step has saved`);
    return value;
  }

  /** Expands all placeholders in the template, and leaves matchers unchanged. */
  fill(template: Json): Json {
    return this.#fill(template, undefined, undefined);
  }

  #fill(template: Json, field: string | undefined, index: number | undefined): Json {
    if (typeof template === 'string') return this.#fillText(template, field, index);
    if (template === null || typeof template !== 'object') return template;
    if (Array.isArray(template)) return template.map((item: Json) => this.#fill(item, undefined, index));
    const object = template as JsonObject;
    const [form] = Object.keys(object);
    switch (form) {
      case '$list': {
        const count = Number(object['$list']);
        return Array.from({ length: count }, (_, i) => this.#fill(object['of'] as Json, undefined, i));
      }
      case '$item': {
        const items = this.#fill(object['$item'] as Json, undefined, index) as readonly Json[];
        const item = items[index ?? 0];
        if (item === undefined) throw new Error(`${object['$item']} has no item ${index}`);
        return item;
      }
      case '$requestId': {
        const name = `request id ${object['$requestId']}`;
        if (!this.#values.has(name)) this.set(name, randomBytes(16).toString('base64'));
        return this.get(name);
      }
      case '$repeat':
      case '$text': {
        const once = String(this.#fillText(String(object[form]), undefined, index));
        const text = once.repeat(Number(object['times']));
        return form === '$text' ? text : base64(text);
      }
      case '$base64':
        return object['$base64'] as Json;
      case '$key':
        return this.#fill(object['$key'] as Json, 'key', index);
      case '$binaryKey': {
        const every = Uint8Array.from({ length: 256 }, (_, byte) => byte);
        return Buffer.concat([Buffer.from(`${this.#keyPrefix}${object['$binaryKey']}`), every]).toString(
          'base64',
        );
      }
      case '$damaged':
        return corrupt(String(this.#fill(object['$damaged'] as Json, undefined, index)));
      default:
        return Object.fromEntries(
          Object.entries(object).map(([name, value]) => [name, this.#fill(value, name, index)]),
        );
    }
  }

  #fillText(text: string, field: string | undefined, index: number | undefined): Json {
    const variable = /^\$([A-Za-z]\w*)$/.exec(text)?.[1];
    if (variable !== undefined) return this.get(variable);
    const filled = text.replaceAll(/\$\{(\w+)\}/g, (_, name: string) =>
      name === 'i' && index !== undefined ? String(index) : String(this.get(name)),
    );
    if (field === 'prefix' || field === 'start' || field === 'end')
      return base64(`${this.#keyPrefix}${filled}`);
    if (field === 'key') return base64(filled === '' ? '' : `${this.#keyPrefix}${filled}`);
    return field === 'data' ? base64(filled) : filled;
  }
}

function base64(text: string): string {
  return Buffer.from(text).toString('base64');
}

function corrupt(bytes: string): string {
  const copy = Buffer.from(bytes, 'base64');
  const at = copy.length >> 1;
  copy[at] = (copy[at] as number) ^ 1;
  return copy.toString('base64');
}
