/** Converts the local times of a time zone. */

const dayMs = 86_400_000;

export class TimeZone {
  readonly name: string;
  readonly #format: Intl.DateTimeFormat;

  /** Takes a name such as Europe/Berlin, or an offset such as +01:00. Throws RangeError. */
  constructor(name: string) {
    this.name = name;
    this.#format = new Intl.DateTimeFormat('en-US', { timeZone: name, timeZoneName: 'longOffset' });
  }

  /** Returns the instants at which the zone's clocks show `localMs`. Where daylight saving time starts or ends, there are none or two. */
  instantsOf(localMs: number): readonly number[] {
    const offsets = new Set([this.#offsetMs(localMs - dayMs), this.#offsetMs(localMs + dayMs)]);
    const instants = [...offsets].map((offsetMs) => localMs - offsetMs);
    return offsets.size === 1 ? instants : instants.filter((ms) => ms + this.#offsetMs(ms) === localMs);
  }

  #offsetMs(ms: number): number {
    const [, sign, hours = 0, minutes = 0] = /GMT([+-])(\d\d):(\d\d)/.exec(this.#format.format(ms)) ?? [];
    return (sign === '-' ? -60_000 : 60_000) * (60 * Number(hours) + Number(minutes));
  }
}
