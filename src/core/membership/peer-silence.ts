/** For how long a peer has answered nothing while calls waited for it. Times without calls do not count. */

export type SilenceVerdict =
  | { readonly kind: 'patient' }
  /** Ask something that a working peer answers at once. It tells a silent peer from one that works on long calls. */
  | { readonly kind: 'probe' }
  | { readonly kind: 'silent'; readonly silentMs: number };

const patient: SilenceVerdict = { kind: 'patient' };

export class PeerSilence {
  readonly #silentMsMax: number;
  /** Since when calls have waited without anything from the peer. */
  #sinceMs: number | undefined;
  /** How long they had waited when the last of them timed out. */
  #beforeMs = 0;
  #probed = false;

  constructor(silentMsMax: number) {
    this.#silentMsMax = silentMsMax;
  }

  sent(nowMs: number): void {
    this.#sinceMs ??= nowMs - this.#beforeMs;
  }

  /** The peer has answered something, or there is a new connection. `isAwaited`: other calls still wait for it. */
  heard(nowMs: number, isAwaited: boolean): void {
    this.#sinceMs = isAwaited ? nowMs : undefined;
    this.#beforeMs = 0;
    this.#probed = false;
  }

  /** `stoodStill`: this process did, so that answers may lie unread in its sockets. */
  check(
    nowMs: number,
    { isAwaited, stoodStill }: { readonly isAwaited: boolean; readonly stoodStill: boolean },
  ): SilenceVerdict {
    if (this.#sinceMs === undefined) return patient;
    if (stoodStill) {
      this.#sinceMs = nowMs;
      return patient;
    }
    const silentMs = nowMs - this.#sinceMs;
    if (silentMs >= this.#silentMsMax) return { kind: 'silent', silentMs };
    if (!isAwaited) {
      this.#beforeMs = silentMs;
      this.#sinceMs = undefined;
      return patient;
    }
    if (this.#probed || silentMs < this.#silentMsMax / 2) return patient;
    this.#probed = true;
    return { kind: 'probe' };
  }
}
