/** One in-memory key with siblings. A context is the set of versions that it covers. */

import {
  Context,
  type DeleteOptions,
  type GetOptions,
  type GetResult,
  type PutOptions,
  type ReadReport,
  Value,
  type ValueLike,
  type Version,
  type WriteReport,
  type WriteResult,
} from '../../src/index.ts';
import type { KeyOperations } from '../../src/update.ts';

export class MemoryKey implements KeyOperations {
  #versions: Version[] = [];
  #lastCounter = 0;
  /** The number of writes through {@link put} and {@link delete}. */
  writes = 0;
  /** Called before each write. It may throw. */
  beforeWrite: () => void = () => undefined;

  /** The stored values as text. */
  get texts(): string[] {
    return this.#versions.flatMap((version) => (version.kind === 'value' ? [version.value.text()] : []));
  }

  /** Adds concurrent writes that have no context. */
  race(...contents: readonly string[]): void {
    for (const content of contents) this.#add(Value.of(content));
  }

  async get(options: GetOptions): Promise<GetResult> {
    const context = contextOf([
      ...this.#versions.map(({ dot }) => dot.counter),
      ...coveredBy(options.minContext),
    ]);
    const [first, ...others] = this.#versions;
    if (this.texts.length === 0) return { state: 'absent', context, report: readReport };
    if (others.length > 0)
      return { state: 'conflict', versions: this.#versions, context, report: readReport };
    if (first?.kind !== 'value') throw new Error('the only version is a deletion');
    return { state: 'found', value: first.value, version: first, context, report: readReport };
  }

  async put(value: ValueLike, options: PutOptions): Promise<WriteResult> {
    return this.#write(Value.of(value), options.context);
  }

  async delete(options: DeleteOptions): Promise<WriteResult> {
    return this.#write(undefined, options.context);
  }

  #write(value: Value | undefined, context: Context | undefined): WriteResult {
    this.beforeWrite();
    this.writes += 1;
    const covered = new Set(coveredBy(context));
    this.#versions = this.#versions.filter(({ dot }) => !covered.has(dot.counter));
    const { dot } = this.#add(value, covered);
    return {
      context: contextOf([...covered, dot.counter]),
      dot,
      versionsHeld: this.#versions.length,
      report: writeReport,
    };
  }

  #add(value: Value | undefined, covered: ReadonlySet<number> = new Set()): Version {
    this.#lastCounter += 1;
    // A clock entry covers all counters up to its own.
    let counter = 0;
    while (covered.has(counter + 1)) counter += 1;
    const written = {
      dot: { replica: 1, epoch: 1, counter: this.#lastCounter },
      clock: counter === 0 ? [] : [{ replica: 1, epoch: 1, counter }],
      writtenAt: new Date(this.#lastCounter),
      writtenAtMicros: this.#lastCounter * 1000,
      expireTime: undefined,
    };
    const version: Version =
      value === undefined ? { kind: 'deleted', ...written } : { kind: 'value', value, ...written };
    this.#versions.push(version);
    return version;
  }
}

function contextOf(counters: readonly number[]): Context {
  return Context.fromBytes(Buffer.from(JSON.stringify(counters)));
}

function coveredBy(context: Context | undefined): number[] {
  return context === undefined ? [] : JSON.parse(Buffer.from(context.bytes).toString());
}

const readReport: ReadReport = {
  achieved: 'QUORUM',
  replicasAsked: 2,
  replicasAnswered: 2,
  replicasAgreed: 2,
  repairStarted: false,
  coordinator: 'n1',
  topologyEpoch: 1,
};

const writeReport: WriteReport = {
  achieved: 'QUORUM',
  acked: 2,
  hinted: 0,
  synced: 2,
  replayed: false,
  coordinator: 'n1',
  topologyEpoch: 1,
};
