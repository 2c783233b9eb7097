/**
 * Decides whether records should be read off the main thread. A read from the page cache is several times cheaper on the main
 * thread, but a read from the disk blocks every other request, and only its duration shows which of the two it was.
 */

/** Copying a value takes time too, so the threshold grows with the value's size. */
const slowMs = 0.2;
const slowMsPerByte = 2e-6;
/** On a slow CPU, a read from the page cache can take this long. A shorter read counts as slow only if it accessed the disk. */
const cachedMsMax = 0.5;
/** Checking the disk read counter is expensive. If the counter hasn't changed, this many reads below `cachedMsMax` skip the check. */
const uncheckedReads = 15;
const slowReadsMin = 6;
/**
 * On a busy machine, a few percent of the reads are slow because the operating system pauses the thread. Below this share, slow reads
 * therefore count only if they did read from a disk. Not every file system reports that, so a larger share of reads
 * above `cachedMsMax` always counts.
 */
const certainShare = 1 / 4;
/** The disk counts as slow after this many consecutive slow reads, because pauses rarely affect that many in a row. */
const certainStreak = 4;
const windowReads = 256;
const periodMsMin = 125;
const periodMsMax = 16_000;

export class SlowReads {
  readonly #diskReadCount: () => number;
  #lastCount = 0;
  #uncheckedLeft = 0;
  #reads = 0;
  #slowReads = 0;
  #diskReads = 0;
  #streak = 0;
  #periodMs = periodMsMin;
  #untilMs = Number.NEGATIVE_INFINITY;

  constructor(diskReadCount: () => number) {
    this.#diskReadCount = diskReadCount;
  }

  isSlow(nowMs: number): boolean {
    return nowMs < this.#untilMs;
  }

  /** Records a read that ran on the main thread. */
  record(startMs: number, endMs: number, bytes: number): void {
    if (this.isSlow(endMs)) return;
    this.#reads++;
    const wasSlow = this.#wasSlow(endMs - startMs - bytes * slowMsPerByte);
    // The streak isn't reset when a period ends, so a disk that is still slow usually blocks only one more read.
    this.#streak = wasSlow ? this.#streak + 1 : 0;
    const isSlow = wasSlow && (this.#countSlowRead() || this.#streak >= certainStreak);
    if (this.#reads < windowReads && !isSlow) return;
    // The duration of an asynchronous read includes the event loop's delay, so it can't show that the disk is fast again. Instead,
    // the period ends, and the next one is longer if the disk is still slow.
    if (isSlow) this.#untilMs = endMs + this.#periodMs;
    this.#periodMs = Math.min(periodMsMax, Math.max(periodMsMin, this.#periodMs * (isSlow ? 4 : 0.5)));
    this.#reads = 0;
    this.#slowReads = 0;
    this.#diskReads = 0;
  }

  #wasSlow(tookMs: number): boolean {
    if (tookMs <= slowMs || (tookMs <= cachedMsMax && this.#uncheckedLeft-- > 0)) return false;
    const isFromDisk = this.#countDiskRead();
    this.#uncheckedLeft = isFromDisk ? 0 : uncheckedReads;
    return isFromDisk || tookMs > cachedMsMax;
  }

  /** Returns true if the count of disk reads has risen since the previous call. */
  #countDiskRead(): boolean {
    const count = this.#diskReadCount();
    if (count === this.#lastCount) return false;
    this.#lastCount = count;
    this.#diskReads++;
    return true;
  }

  /** Returns true if the window's slow reads show that the disk is slow. */
  #countSlowRead(): boolean {
    this.#slowReads++;
    return (
      this.#diskReads >= slowReadsMin || this.#slowReads >= Math.max(slowReadsMin, this.#reads * certainShare)
    );
  }
}
