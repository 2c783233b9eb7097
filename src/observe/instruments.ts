/**
 * Counters and histograms that cost one addition per update. prom-client hashes the labels on every call. These instruments resolve
 * their labels once, and report their values only at scrape time.
 */

import type { Metric, Registry } from 'prom-client';

export interface CounterSeries {
  /** `by` defaults to 1 and must not be negative. */
  add(by?: number): void;
}

export interface HistogramSeries {
  observe(value: number): void;
}

/** The part of a metric that `docs/reference/metrics.md` shows. */
export interface Declaration {
  readonly name: string;
  readonly help: string;
  readonly type: 'counter' | 'histogram' | 'gauge';
  readonly labelNames: readonly string[];
}

interface Series {
  /** Renders the series, with a newline before each line. `labels` excludes the braces. */
  text(name: string, labels: string): string;
}

/** Label values come from requests and peers, so the number of series in a family needs a limit. */
const seriesMax = 5000;
/** The labels whose values are names. Alerts select on the other labels, such as `code`, which have only a few values. */
const nameLabels: ReadonlySet<string> = new Set(['bucket', 'identity', 'peer', 'target']);
/** The room beyond `seriesMax` for series that keep all labels except the names. */
const unnamedSeriesMax = 2000;

abstract class Instrument {
  /** The key in the registry. */
  readonly name: string;
  readonly declaration: Declaration;

  constructor(declaration: Declaration) {
    this.name = declaration.name;
    this.declaration = declaration;
  }
}

/** The series of one metric, which differ in their label values. */
export class Family<Child extends Series = Series> extends Instrument {
  readonly #create: () => Child;
  readonly #children = new Map<
    string,
    { readonly labels: string; readonly bucket: string; readonly series: Child }
  >();

  constructor(declaration: Declaration, create: () => Child) {
    super(declaration);
    this.#create = create;
  }

  /**
   * Returns the series for these label values, given in declaration order. Once the family has `seriesMax` series, the names in
   * new label combinations become `other`. If those series run out too, all labels become `other`.
   */
  with(...values: readonly string[]): Child {
    const key = values.length === 1 ? (values[0] as string) : values.join('\0');
    const found = this.#children.get(key);
    if (found !== undefined) return found.series;
    const { labelNames } = this.declaration;
    const { size } = this.#children;
    if (size >= seriesMax) {
      const isFull = size >= seriesMax + unnamedSeriesMax;
      const shared = labelNames.map((name, index) =>
        isFull || nameLabels.has(name) ? 'other' : (values[index] ?? ''),
      );
      if (shared.some((value, index) => value !== values[index])) return this.with(...shared);
    }
    const labels = labelNames.map((name, index) => `${name}="${escaped(values[index] ?? '')}"`).join(',');
    const series = this.#create();
    this.#children.set(key, { labels, bucket: values[labelNames.indexOf('bucket')] ?? '', series });
    return series;
  }

  /** Removes the series of all buckets except these. */
  keepBuckets(buckets: Pick<ReadonlySet<string>, 'has'>): void {
    for (const [key, { bucket }] of this.#children)
      if (bucket !== '' && bucket !== 'other' && !buckets.has(bucket)) this.#children.delete(key);
  }

  /** Yields the header, then the text of each series. */
  *texts(): Iterable<string> {
    const { name, help, type } = this.declaration;
    yield `# HELP ${name} ${help}\n# TYPE ${name} ${type}`;
    for (const { labels, series } of this.#children.values()) yield series.text(name, labels);
  }
}

class Count implements CounterSeries, Series {
  total = 0;

  add(by = 1): void {
    this.total += by;
  }

  text(name: string, labels: string): string {
    return `\n${name}${inBraces(labels)} ${this.total}`;
  }
}

export class Distribution implements HistogramSeries, Series {
  readonly #bounds: readonly number[];
  /** The count of each bucket, not cumulative. The last bucket counts the values above the highest bound. */
  readonly #counts: Float64Array;
  #sum = 0;

  constructor(bounds: readonly number[]) {
    this.#bounds = bounds;
    this.#counts = new Float64Array(bounds.length + 1);
  }

  observe(value: number): void {
    const bounds = this.#bounds;
    let index = 0;
    while (index < bounds.length && value > (bounds[index] as number)) index++;
    this.#counts[index] = (this.#counts[index] as number) + 1;
    this.#sum += value;
  }

  /** Returns the cumulative count for each upper bound. The last bucket has no bound. */
  buckets(): readonly { readonly bound: number | undefined; readonly count: number }[] {
    let count = 0;
    return Array.from(this.#counts, (inBucket, index) => {
      count += inBucket;
      return { bound: this.#bounds[index], count };
    });
  }

  text(name: string, labels: string): string {
    const bucket = `\n${name}_bucket{${labels}${labels === '' ? '' : ','}le="`;
    let lines = '';
    let cumulative = 0;
    for (let index = 0; index < this.#counts.length; index++) {
      cumulative += this.#counts[index] as number;
      lines += `${bucket}${this.#bounds[index] ?? '+Inf'}"} ${cumulative}`;
    }
    const all = inBraces(labels);
    return `${lines}\n${name}_sum${all} ${this.#sum}\n${name}_count${all} ${cumulative}`;
  }
}

/** Returns one number, or one number for each value of the label. With several labels, the values are in declaration order. */
type Reader = () => Read | Promise<Read>;
type Read =
  | number
  | Iterable<readonly [labels: string | readonly string[], value: number]>
  | Readonly<Record<string, number>>;

/**
 * A gauge or counter whose value another component maintains. It is read at each scrape, and has no series until a reader is set.
 */
export class Reading extends Instrument {
  #reader: Reader | undefined;

  readWith(reader: Reader): void {
    this.#reader = reader;
  }

  /** The current values, in the form that prom-client collects from a metric. */
  async get(): Promise<object> {
    const read = (await this.#reader?.()) ?? [];
    const { labelNames } = this.declaration;
    if (typeof read === 'number') return { ...this.declaration, values: [{ labels: {}, value: read }] };
    const entries = Symbol.iterator in read ? [...read] : Object.entries(read);
    return {
      ...this.declaration,
      values: entries.map(([labels, value]) => ({
        labels: Object.fromEntries([labels].flat().map((label, index) => [labelNames[index], label])),
        value,
      })),
    };
  }
}

/** The base class for a group of metrics. A subclass declares each metric as a field, which also registers the metric. */
export abstract class MetricSet {
  readonly registry: Registry;

  constructor(registry: Registry) {
    this.registry = registry;
  }

  /** A counter without labels. */
  protected count(name: string, help: string): CounterSeries & { readonly total: number } {
    return this.counter(name, help).with();
  }

  protected counter(name: string, help: string, ...labelNames: string[]): Family<Count> {
    return this.#register(new Family({ name, help, type: 'counter', labelNames }, () => new Count()));
  }

  /** Declares a counter, and returns a function that looks up a series by its label values. */
  protected countBy<Names extends string[]>(name: string, help: string, ...labelNames: Names) {
    const family = this.counter(name, help, ...labelNames);
    return (...values: { [Index in keyof Names]: string }): CounterSeries => family.with(...values);
  }

  /** A histogram whose buckets have these upper bounds. */
  protected histogram(
    name: string,
    help: string,
    bounds: readonly number[],
    ...labelNames: string[]
  ): Family<HistogramSeries & Series> {
    return this.#register(
      new Family({ name, help, type: 'histogram', labelNames }, () => new Distribution(bounds)),
    );
  }

  /** A counter whose value another component maintains. */
  protected reading(name: string, help: string, ...labelNames: [] | [string]): Reading {
    return this.#register(new Reading({ name, help, type: 'counter', labelNames }));
  }

  protected gauge(name: string, help: string, ...labelNames: string[]): Reading {
    return this.#register(new Reading({ name, help, type: 'gauge', labelNames }));
  }

  #register<Registered extends Instrument>(instrument: Registered): Registered {
    // The registry uses only `name` and `get`, although its type declaration requires a prom-client class.
    this.registry.registerMetric(instrument as unknown as Metric);
    return instrument;
  }
}

function escaped(value: string): string {
  return value.replaceAll('\\', '\\\\').replaceAll('\n', '\\n').replaceAll('"', '\\"');
}

function inBraces(labels: string): string {
  return labels === '' ? '' : `{${labels}}`;
}
