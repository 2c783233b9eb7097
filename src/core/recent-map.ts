/** Keeps the latest values up to a total weight. It drops the older half at once, so that adding a value takes constant time. */
export class RecentMap<Value> {
  readonly #weightMax: number;
  #newer = new Map<string, Value>();
  #older = new Map<string, Value>();
  #weight = 0;

  constructor(weightMax: number) {
    this.#weightMax = weightMax;
  }

  get(name: string): Value | undefined {
    return this.#newer.get(name) ?? this.#older.get(name);
  }

  set(name: string, value: Value, weight: number): void {
    if (this.#weight + weight > this.#weightMax / 2) {
      this.#older = this.#newer;
      this.#newer = new Map();
      this.#weight = 0;
    }
    this.#newer.set(name, value);
    this.#weight += weight;
  }
}
