/** Compares and names dots and vector clocks, by the rules in docs/internals/causality.md. */

export interface Dot {
  readonly replica: bigint;
  readonly epoch: number;
  readonly counter: bigint;
}

/** Node IDs by `storeOf` their replica ID. */
export type NodeNames = ReadonlyMap<bigint, string>;

/** A clock entry with this counter covers all writes of its replica up to and including its epoch. */
export const compacted: bigint = 2n ** 53n - 1n;

export function storeOf(replica: bigint): bigint {
  return replica % 2n ** 43n;
}

export function dotId({ replica, epoch, counter }: Dot): string {
  return `${replica}:${epoch}:${counter}`;
}

export function covers(clock: readonly Dot[], dot: Dot): boolean {
  return clock.some(
    ({ replica, epoch, counter }) =>
      replica === dot.replica &&
      (counter === compacted ? epoch >= dot.epoch : epoch === dot.epoch && counter >= dot.counter),
  );
}

/** Names the replica by its node. If the node is unknown, uses the digits that the CLI shows. */
export function dotText({ replica, epoch, counter }: Dot, names: NodeNames): string {
  const name = names.get(storeOf(replica)) ?? replica.toString(16).padStart(6, '0').slice(-6);
  return counter === compacted ? `${name}:..${epoch}` : `${name}:${epoch}:${counter}`;
}

export function clockText(clock: readonly Dot[], names: NodeNames): string {
  const entries = clock.map((entry) => dotText(entry, names));
  return `{${entries.sort().join(', ')}}`;
}
