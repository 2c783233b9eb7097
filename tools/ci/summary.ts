/** Summarizes a run of CI. */

/** One file in Vitest's JSON report. */
export interface TestFile {
  /** The path is relative to the checkout, so that results from several machines can be combined. */
  readonly name: string;
  readonly status: string;
  /** The start of the file's first test and the end of its last test, in milliseconds. */
  readonly startTime: number;
  readonly endTime: number;
  readonly assertionResults: readonly TestResult[];
}

interface TestResult {
  readonly status: string;
  readonly fullName: string;
  readonly tags?: readonly string[];
  readonly failureMessages?: readonly string[];
}

export interface StepResult {
  readonly name: string;
  readonly hasPassed: boolean;
  readonly seconds: number;
  /** This is empty if the step doesn't run Vitest, or if Vitest crashed. */
  readonly files: readonly TestFile[];
}

const slowestFilesMax = 10;
const failedTestsMax = 5;

export function resultLine({ name, hasPassed, seconds }: StepResult): string {
  return `${hasPassed ? 'ok  ' : 'FAIL'} ${String(seconds).padStart(5)} s  ${name}`;
}

/** Names a step's first failed tests, each with the first line of its error. */
export function failedTests({ files }: StepResult): string[] {
  return files
    .flatMap(({ name, assertionResults }) =>
      assertionResults
        .filter(({ status }) => status === 'failed')
        .map(({ fullName, failureMessages = [] }) => [name, fullName, failureMessages[0]?.split('\n')[0]]),
    )
    .slice(0, failedTestsMax)
    .map((parts) => `  ${parts.filter((part) => part !== undefined).join(': ')}`);
}

/** Counts tests. A step that failed without a failed test counts as one failure. */
export function totalsLine(results: readonly StepResult[]): string {
  let passed = 0;
  let failed = 0;
  for (const { files, hasPassed } of results) {
    const statuses = files.flatMap((file) => file.assertionResults.map(({ status }) => status));
    passed += statuses.filter((status) => status === 'passed').length;
    failed += Math.max(statuses.filter((status) => status === 'failed').length, hasPassed ? 0 : 1);
  }
  return `${passed} passed, ${failed} failed`;
}

/** Returns the tests that some step listed, but that no step executed. The tests with the tag `scale` belong to the nightly run. */
export function testsNeverRun(results: readonly StepResult[]): string[] {
  return [...statusesByTest(results, ({ tags }) => !tags?.includes('scale'))]
    .filter(([, statuses]) => !statuses.includes('passed') && !statuses.includes('failed'))
    .map(([test]) => test);
}

/** Returns the tests that passed in one step and failed in another. */
export function flakyTests(results: readonly StepResult[]): string[] {
  return [...statusesByTest(results)].flatMap(([test, statuses]) => {
    const { passed, failed } = Object.groupBy(statuses, (status) => status);
    return passed && failed
      ? [`${test} (failed ${failed.length} of ${failed.length + passed.length} times)`]
      : [];
  });
}

function statusesByTest(
  results: readonly StepResult[],
  isIncluded: (test: TestResult) => boolean = () => true,
): Map<string, string[]> {
  const statuses = new Map<string, string[]>();
  for (const file of results.flatMap(({ files }) => files)) {
    for (const { status, fullName } of file.assertionResults.filter(isIncluded)) {
      const test = `${file.name}: ${fullName}`;
      statuses.set(test, [...(statuses.get(test) ?? []), status]);
    }
  }
  return statuses;
}

/** Returns the files that a second attempt can skip. If no file failed, the error's source is unknown, so all of them must run again. */
export function passedFiles({ files }: StepResult): TestFile[] {
  const passed = files.filter(({ status }) => status === 'passed');
  return passed.length < files.length ? passed : [];
}

export function slowestFiles(results: readonly StepResult[]): string[] {
  return results
    .flatMap(({ files }) => files)
    .map(({ name, startTime, endTime }) => ({ name, seconds: Math.round((endTime - startTime) / 1000) }))
    .sort((a, b) => b.seconds - a.seconds)
    .slice(0, slowestFilesMax)
    .map(({ name, seconds }) => `${String(seconds).padStart(10)} s  ${name}`);
}
