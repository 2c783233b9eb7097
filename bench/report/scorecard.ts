import { writeFile } from 'node:fs/promises';
import { type Session, say } from '../session.ts';
import { type Chart, chartSvg } from './chart.ts';
import { atMost, isMet, type Result, resultLine } from './results.ts';

/** Prints each result as soon as it is known, and saves all of them at the end. */
export class Scorecard {
  chart: Chart | undefined;
  /** Measurements that have no target, which are saved for the performance page. */
  figures: object | undefined;
  readonly #results: Result[] = [];

  get results(): readonly Result[] {
    return this.#results;
  }

  add(...results: readonly Result[]): void {
    for (const result of results) say(resultLine(result));
    this.#results.push(...results);
  }

  expectNoErrors(
    what: string,
    runs: readonly { readonly failures: number; readonly firstError: string }[],
  ): void {
    const failed = runs.filter(({ failures }) => failures > 0);
    const count = failed.reduce((sum, { failures }) => sum + failures, 0);
    this.add(atMost(`${what}: errors`, count, 0, failed[0]?.firstError));
  }

  /** Counts an error as a missed target, so that it doesn't cost the results of the other rows. */
  async measure(row: string, work: () => Promise<void>): Promise<void> {
    await work().catch((error: unknown) => this.add(atMost(`${row}: failed to run`, 1, 0, String(error))));
  }

  /** Returns exit code 1 if a target was missed. */
  async conclude(session: Session, kind: string, options: object): Promise<number> {
    const [results, chart, figures] = [this.#results, this.chart, this.figures];
    say(`\n${results.filter(isMet).length} of ${results.length} targets met`);
    const path = (await session.keepResults(kind, { options, results, chart, figures })).replace(
      /json$/,
      'svg',
    );
    if (chart !== undefined) {
      await writeFile(path, chartSvg(chart));
      say(`saved the chart to ${path}`);
    }
    return results.every(isMet) ? 0 : 1;
  }
}
