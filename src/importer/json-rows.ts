/** Reads rows from JSON Lines, from a JSON array or object of any size, and from an array inside an object. */

import { UsageError } from '../toolkit/output/terminal.ts';
import { type Input, lineBreakOf } from './input-text.ts';
import { compact, fieldOf, JsonReader, membersOf } from './json-text.ts';
import { type BadRow, type Field, type Row, type RowBatches, rowLengthMax } from './row.ts';

/** Turns a valid, compact JSON value into a row. */
export type RowMaker = (json: string, line: number) => Row | BadRow;

export class JsonRow implements Row {
  readonly line: number;
  readonly name?: string;
  isLeased = false;
  readonly #json: string;
  readonly #ambiguous = new Set<string>();
  #members: ReadonlyMap<string, string> | undefined;

  constructor(json: string, line: number, name?: string) {
    this.#json = json;
    this.line = line;
    if (name !== undefined) this.name = name;
  }

  fieldNames(): readonly string[] {
    this.#members ??= membersOf(this.#json, this.#ambiguous);
    return [...this.#members.keys()];
  }

  /** A dotted name selects a field of a nested object, unless a member has exactly that name. */
  field(name: string): Field | undefined {
    this.#members ??= membersOf(this.#json, this.#ambiguous);
    let json = this.#members.get(name);
    let isAmbiguous = this.#ambiguous.has(name);
    if (json === undefined && name.includes('.')) {
      json = this.#json;
      for (const step of name.split('.')) {
        const ambiguous = new Set<string>();
        json = json === undefined ? undefined : membersOf(json, ambiguous).get(step);
        isAmbiguous ||= ambiguous.has(step);
      }
    }
    if (json === undefined) return undefined;
    return isAmbiguous ? { ...fieldOf(json), isAmbiguous } : fieldOf(json);
  }

  whole(): Field {
    return fieldOf(this.#json);
  }
}

export const jsonRow: RowMaker = (json, line) =>
  json[0] === '{' || json[0] === '['
    ? new JsonRow(json, line)
    : { line, problem: `expected a JSON object, but found ${json.slice(0, 40)}` };

function parsed(text: string, line: number, makeRow: RowMaker): Row | BadRow {
  let json: string;
  try {
    json = compact(text);
  } catch (error) {
    return {
      line,
      problem: `invalid JSON: ${(error as Error).message.replace(/ \(line \d+ column \d+\)/, '')}`,
    };
  }
  return makeRow(json, line);
}

/** Reads one row per line. A malformed line doesn't affect the lines after it. */
export async function* jsonLines(input: Input, makeRow: RowMaker): RowBatches {
  const lineBreak = lineBreakOf(input.head);
  let line = 0;
  let rest = '';
  const rowsOf = (lines: readonly string[]): (Row | BadRow)[] =>
    lines.flatMap((text) => {
      line++;
      const trimmed = text.trim();
      return trimmed === '' ? [] : [parsed(trimmed, line, makeRow)];
    });
  for await (const chunk of input.chunks) {
    const lines = chunk.split(lineBreak);
    lines[0] = rest + lines[0];
    rest = lines.pop() as string;
    yield rowsOf(lines);
    if (rest.length > rowLengthMax)
      throw new UsageError(`${input.name}, line ${line + 1}: the line is longer than 16 MiB`);
  }
  yield rowsOf([rest]);
}

export type JsonShape =
  /** Concatenated values that may span several lines, as jq prints them. */
  | { readonly kind: 'sequence' }
  | { readonly kind: 'array' }
  /** Each member is a row, and its name is the key. */
  | { readonly kind: 'object' }
  /** `rowStarts` consumes one document, and yields at the start of each row. */
  | { readonly kind: 'custom'; readonly rowStarts: (reader: JsonReader) => AsyncIterable<string> }
  /** The rows are in an array under the member named `field`. `onOthers` receives the other members of each document. */
  | {
      readonly kind: 'wrapped';
      readonly field: string;
      readonly onOthers: (members: ReadonlyMap<string, string>, hasRows: boolean) => void;
    };

/** Reads rows from one JSON document, or from several concatenated documents with the same shape. */
export async function* jsonDocuments(input: Input, shape: JsonShape, makeRow: RowMaker): RowBatches {
  const reader = new JsonReader(input);
  let batch: (Row | BadRow)[] = [];
  let chunksRead = 0;
  try {
    for await (const name of rowStarts(reader, shape)) {
      await reader.peek();
      const { line } = reader;
      const make: RowMaker = shape.kind === 'object' ? (json) => new JsonRow(json, line, name) : makeRow;
      batch.push(parsed(await reader.value(), line, make));
      if (reader.chunksRead === chunksRead) continue;
      chunksRead = reader.chunksRead;
      yield batch;
      batch = [];
    }
  } catch (error) {
    // Yield the rows that were read before the error, so that the result doesn't depend on where the chunk boundaries fall.
    yield batch;
    throw error;
  }
  yield batch;
}

/** Yields once per row, with the reader positioned at the start of that row. */
async function* rowStarts(reader: JsonReader, shape: JsonShape): AsyncGenerator<string, void> {
  while ((await reader.peek()) !== '') {
    if (shape.kind === 'sequence') yield '';
    else if (shape.kind === 'custom') yield* shape.rowStarts(reader);
    else if (shape.kind !== 'wrapped') yield* reader.entries(shape.kind === 'array' ? '[' : '{');
    else {
      const others = new Map<string, string>();
      let hasRows = false;
      for await (const name of reader.entries('{')) {
        hasRows ||= name === shape.field;
        if (name === shape.field) yield* reader.entries('[');
        else others.set(name, await reader.value());
      }
      shape.onOthers(others, hasRows);
    }
  }
}
