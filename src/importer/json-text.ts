/**
 * Reads a JSON document of any size, one value at a time. JSON.parse validates each value, but the import always stores the source
 * text, because parsing and serializing would round large numbers.
 */

import { countLineBreaks } from '../config/text-encoding.ts';
import { stringOf, valueEnd, walkJson } from '../core/json-scanner.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import type { Input } from './input-text.ts';
import { type Field, rowLengthMax } from './row.ts';

const nonSpace = /[^ \t\r\n]/g;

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
  if (json[0] !== '{' && json[0] !== '[') return members;
  walkJson(json, 1, (value, name = String(members.size + 1)) => {
    if ((members.get(name) ?? value) !== value) ambiguous?.add(name);
    members.set(name, value);
  });
  return members;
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
      nonSpace.lastIndex = this.#at;
      if (nonSpace.test(this.#text)) {
        this.#consume(nonSpace.lastIndex - 1);
        return this.#text[this.#at] as string;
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
