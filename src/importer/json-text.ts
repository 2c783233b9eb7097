/**
 * Finds where JSON values start and end, so that a document of any size can be processed one value at a time. JSON.parse validates
 * each value, but the import always stores the source text, because parsing and serializing would round large numbers.
 */

import { UsageError } from '../toolkit/output/terminal.ts';
import { countLineBreaks, type Input } from './input-text.ts';
import { type Field, rowLengthMax } from './row.ts';

const structural = /["[\]{}]/g;
const literalEnd = /[\s,\]}]/g;
const nonSpace = /[^ \t\r\n]/g;

function search(pattern: RegExp, text: string, from: number): number {
  pattern.lastIndex = from;
  return pattern.test(text) ? pattern.lastIndex - 1 : -1;
}

function stringEnd(text: string, start: number): number {
  for (let at = text.indexOf('"', start + 1); at >= 0; at = text.indexOf('"', at + 1)) {
    let backslashes = 0;
    while (text[at - 1 - backslashes] === '\\') backslashes++;
    if (backslashes % 2 === 0) return at + 1;
  }
  return -1;
}

/** Returns the index just past the end of the value at `start`, or -1 if the value is incomplete. */
export function valueEnd(text: string, start: number): number {
  const first = text[start];
  if (first === '"') return stringEnd(text, start);
  if (first !== '{' && first !== '[') return search(literalEnd, text, start + 1);
  let depth = 0;
  for (let at = start; at >= 0; at = search(structural, text, at)) {
    const character = text[at];
    at = character === '"' ? stringEnd(text, at) : at + 1;
    if (at < 0) break;
    if (character === '{' || character === '[') depth++;
    else if (character !== '"' && --depth === 0) return at;
  }
  return -1;
}

/** Validates a value and removes the whitespace between its tokens. Throws SyntaxError. */
export function compact(text: string): string {
  JSON.parse(text);
  return /\s/.test(text) ? text.replace(/("[^"\\]*(?:\\.[^"\\]*)*")|\s+/gs, '$1') : text;
}

/**
 * Returns the members of a compact object as source text. The elements of an array are named 1, 2 and so on. A name that appears with
 * several values is added to `ambiguous`.
 */
export function membersOf(json: string, ambiguous?: Set<string>): Map<string, string> {
  const members = new Map<string, string>();
  const isObject = json[0] === '{';
  if (!isObject && json[0] !== '[') return members;
  for (let at = 1; at < json.length - 1; ) {
    const start = isObject ? stringEnd(json, at) + 1 : at;
    const end = valueEnd(json, start);
    const name = isObject ? stringOf(json.slice(at, start - 1)) : String(members.size + 1);
    const value = json.slice(start, end);
    if ((members.get(name) ?? value) !== value) ambiguous?.add(name);
    members.set(name, value);
    at = end + 1;
  }
  return members;
}

function stringOf(json: string): string {
  return json.includes('\\') ? (JSON.parse(json) as string) : json.slice(1, -1);
}

export function fieldOf(json: string): Field {
  if (json[0] === '"') return { text: stringOf(json), type: 'string' };
  return {
    text: json,
    type: json[0] === '{' || json[0] === '[' ? 'json' : json === 'null' ? 'null' : 'literal',
  };
}

/** Reads a stream of JSON text value by value. Its methods throw UsageError. */
export class JsonReader {
  readonly #name: string;
  readonly #chunks: AsyncIterator<string>;
  #text = '';
  #at = 0;
  /** The line number at the current read position. */
  line = 1;
  chunksRead = 0;

  constructor({ name, chunks }: Pick<Input, 'name' | 'chunks'>) {
    this.#name = name;
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  /** Skips whitespace, and returns the next character without consuming it. Returns '' at the end. */
  async peek(): Promise<string> {
    for (;;) {
      const at = search(nonSpace, this.#text, this.#at);
      if (at >= 0) {
        this.#consume(at);
        return this.#text[at] as string;
      }
      if (!(await this.#readMore())) return '';
    }
  }

  /** Consumes the next character, which must be one of `allowed`. */
  async expect(...allowed: readonly string[]): Promise<string> {
    const next = await this.peek();
    if (!allowed.includes(next)) {
      const found =
        next === '' ? 'the input ends here, so it may be truncated' : `found ${JSON.stringify(next)}`;
      throw this.error(`invalid JSON: expected ${allowed.join(' or ')} but ${found}`);
    }
    this.#at++;
    return next;
  }

  /** Consumes the next value, and returns its source text without validating it. */
  async value(): Promise<string> {
    await this.peek();
    let end = valueEnd(this.#text, this.#at);
    while (end < 0) {
      if (!(await this.#readMore()))
        throw this.error('invalid JSON: the value that starts here never ends. The input may be truncated');
      end = valueEnd(this.#text, this.#at);
    }
    return this.#consume(end);
  }

  /**
   * Iterates over an object or array, yielding each member's name, or '' for an array element. The caller must consume each value.
   */
  async *entries(open: '[' | '{'): AsyncGenerator<string, void> {
    const close = open === '[' ? ']' : '}';
    await this.expect(open);
    // A comma before the closing bracket is harmless, and common in files that were edited by hand.
    while ((await this.peek()) !== close) {
      yield open === '[' ? '' : await this.#memberName();
      if ((await this.expect(',', close)) === close) return;
    }
    await this.expect(close);
  }

  error(problem: string): UsageError {
    return new UsageError(`${this.#name}, line ${this.line}: ${problem}`);
  }

  async #memberName(): Promise<string> {
    if ((await this.peek()) !== '"') await this.expect('"');
    const text = await this.value();
    await this.expect(':');
    try {
      return JSON.parse(text) as string;
    } catch (error) {
      throw this.error(`invalid JSON: ${(error as Error).message}`);
    }
  }

  #consume(end: number): string {
    const text = this.#text.slice(this.#at, end);
    this.line += countLineBreaks(text) || (text.endsWith('\r') ? 1 : 0);
    this.#at = end;
    return text;
  }

  /** Reads until the unconsumed text has doubled in length, so that rescanning a long value takes linear time overall. */
  async #readMore(): Promise<boolean> {
    const left = this.#text.length - this.#at;
    if (left > rowLengthMax)
      throw this.error(
        'the value that starts here is longer than 16 MiB. If it is an array of rows inside an object, name it with --rows-from FIELD',
      );
    this.#text = this.#text.slice(this.#at);
    this.#at = 0;
    while (this.#text.length <= 2 * left) {
      const { done, value } = await this.#chunks.next();
      if (done === true) break;
      this.#text += value;
      this.chunksRead++;
    }
    return this.#text.length > left;
  }
}
