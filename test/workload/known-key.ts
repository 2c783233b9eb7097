/** One client's view of one key, built from the responses that it got. */

import type { KeyName } from '../simulation/plan/seed-plan.ts';
import type { HeldContext } from './history-recorder.ts';

const earlierMax = 4;
/** A client resolves siblings first once it has seen this many. */
const siblingsTolerated = 6;
/** A client reads the key after this many blind writes. */
const unreadTolerated = 6;

export class KnownKey {
  readonly name: KeyName;
  /** The context of the last response, if any. */
  latest: HeldContext | undefined;
  /** Older contexts, oldest first, for simulating stale writers. */
  readonly earlier: HeldContext[] = [];
  #siblings = 0;
  #unread = 0;

  constructor(name: KeyName) {
    this.name = name;
  }

  /** True if the client should resolve the key's siblings. */
  get needsResolving(): boolean {
    return this.#siblings > siblingsTolerated || this.#unread > unreadTolerated;
  }

  /** The number of versions in the last read. */
  get siblings(): number {
    return this.#siblings;
  }

  learnRead(context: HeldContext, siblings: number): void {
    this.#learn(context);
    this.#siblings = siblings;
    this.#unread = 0;
  }

  learnWrite(context: HeldContext): void {
    this.#learn(context);
  }

  /** Records a write that may have added a sibling. */
  mayHaveAdded(): void {
    this.#unread++;
  }

  #learn(context: HeldContext): void {
    if (this.latest !== undefined) {
      if (this.earlier.length === earlierMax) this.earlier.shift();
      this.earlier.push(this.latest);
    }
    this.latest = context;
  }
}
