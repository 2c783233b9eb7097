/**
 * Parses and checks transcripts in the docs. In a ```console block, `$ ` precedes a shell command, `dev> ` precedes input to
 * `kindred dev`, and the expected output follows each.
 *
 * In expected output, `...` is a wildcard. On a line of its own, it matches any lines or any members of a JSON object. Values that
 * vary between runs (contexts, replica IDs, times) must vary consistently. The first occurrence of such a value is bound to the
 * actual output, and later commands use the bound value.
 */

export interface TranscriptStep {
  readonly prompt: 'shell' | 'cluster';
  readonly command: string;
  readonly expected: readonly string[];
  /** The command's line number in the page, starting at 1. */
  readonly line: number;
}

/** A one-to-one mapping between the values in the page and the actual values in this run. */
export class Bindings {
  readonly #actual = new Map<string, string>();
  readonly #written = new Map<string, string>();

  /** Binds `written` to `actual`. Returns false if that conflicts with an existing binding. */
  bind(written: string, actual: string): boolean {
    const bound = this.#actual.get(written);
    if (bound !== undefined) return bound === actual;
    if (this.#written.has(actual)) return false;
    this.#actual.set(written, actual);
    this.#written.set(actual, written);
    return true;
  }

  /** Replaces every bound value in `text` with its actual value. */
  apply(text: string): string {
    let result = text;
    for (const [written, actual] of this.#actual) result = result.replaceAll(written, actual);
    return result;
  }

  copy(): Bindings {
    const copy = new Bindings();
    for (const [written, actual] of this.#actual) copy.bind(written, actual);
    return copy;
  }

  replaceWith(other: Bindings): void {
    this.#actual.clear();
    this.#written.clear();
    for (const [written, actual] of other.#actual) this.bind(written, actual);
  }
}

const prompts = { '$ ': 'shell', 'dev> ': 'cluster' } as const;

/** Returns the steps of all ```console blocks in a page, in order. Throws if output has no command. */
export function transcriptOf(page: string): readonly TranscriptStep[] {
  const steps: { prompt: TranscriptStep['prompt']; command: string; expected: string[]; line: number }[] = [];
  let inside = false;
  let first = false;
  for (const [index, text] of page.split('\n').entries()) {
    if (text.startsWith('```')) {
      inside = !inside && text === '```console';
      first = inside;
      continue;
    }
    if (!inside) continue;
    const prompt = Object.entries(prompts).find(([mark]) => text.startsWith(mark));
    if (prompt !== undefined) {
      steps.push({
        prompt: prompt[1],
        command: text.slice(prompt[0].length),
        expected: [],
        line: index + 1,
      });
    } else if (first) throw new Error(`line ${index + 1}: a console block must begin with a prompt`);
    else steps.at(-1)?.expected.push(text);
    first = false;
  }
  return steps;
}

/** Describes how the output differs from the page, or returns `undefined` if it matches. Binds varying values as it goes. */
export function mismatch(
  expected: readonly string[],
  output: string,
  bindings: Bindings,
): string | undefined {
  if (expected.length === 0) return output.trim() === '' ? undefined : 'expected no output';
  const text = expected.join('\n');
  if (text.startsWith('{') && text.endsWith('}')) {
    return jsonMismatch(text, output, bindings);
  }
  return linesMismatch(expected, output.trimEnd().split('\n'), bindings);
}

/** Members whose values change in every run. */
const bound = new Set(['context', 'writtenAt']);
/** Members that depend on timing: how many replicas responded, and whether any was stale. */
const untimed = new Set(['acked', 'synced', 'replicasAsked', 'replicasAnswered', 'replicasAgreed']);
const optional = new Set(['repairStarted']);
const elided = '...';

function jsonMismatch(expected: string, output: string, bindings: Bindings): string | undefined {
  const withMarks = expected
    .replaceAll(/^( *)\.\.\.$/gm, `$1"${elided}": true,`)
    .replaceAll(/,(\s*[}\]])/g, '$1');
  let actual: unknown;
  try {
    actual = JSON.parse(output);
  } catch {
    return 'the output is not valid JSON';
  }
  return valueMismatch(JSON.parse(withMarks), actual, bindings, '');
}

function valueMismatch(
  expected: unknown,
  actual: unknown,
  bindings: Bindings,
  path: string,
): string | undefined {
  if (Array.isArray(expected)) {
    if (!Array.isArray(actual)) return `${path} is not an array`;
    return arrayMismatch(expected, actual, bindings, path);
  }
  if (typeof expected === 'object' && expected !== null) {
    if (typeof actual !== 'object' || actual === null) return `${path} is not an object`;
    return objectMismatch(
      expected as Record<string, unknown>,
      actual as Record<string, unknown>,
      bindings,
      path,
    );
  }
  return expected === actual
    ? undefined
    : `${path} is ${JSON.stringify(actual)}, not ${JSON.stringify(expected)}`;
}

function objectMismatch(
  expected: Record<string, unknown>,
  actual: Record<string, unknown>,
  bindings: Bindings,
  path: string,
): string | undefined {
  if (expected[elided] === undefined) {
    const more = Object.keys(actual).filter((name) => !(name in expected) && !optional.has(name));
    if (more.length > 0) return `${path} has unexpected members: ${more.join(', ')}`;
  }
  const isDot = 'replica' in expected && 'epoch' in expected;
  if (isDot && !bindings.bind(actorText(expected), actorText(actual))) {
    return `${path} has actor ${actorText(actual)}, but ${actorText(expected)} is bound to another actor`;
  }
  for (const [name, value] of Object.entries(expected)) {
    if (name === elided || (isDot && name !== 'counter')) continue;
    const at = `${path}.${name}`;
    if (!(name in actual)) return `${at} is missing`;
    const found = actual[name];
    if (untimed.has(name) && typeof found === 'number') continue;
    if (bound.has(name) && typeof value === 'string') {
      if (typeof found !== 'string' || !bindings.bind(value, found))
        return `${at} is ${JSON.stringify(found)}, but ${value} is bound to another value`;
      continue;
    }
    const problem = valueMismatch(value, found, bindings, at);
    if (problem !== undefined) return problem;
  }
  return undefined;
}

function actorText(dot: Record<string, unknown>): string {
  return `${dot['replica']}:${dot['epoch']}`;
}

/** Ignores order, because versions are sorted by their random replica IDs. */
function arrayMismatch(
  expected: readonly unknown[],
  actual: readonly unknown[],
  bindings: Bindings,
  path: string,
): string | undefined {
  if (expected.length !== actual.length)
    return `${path} has ${actual.length} elements, not ${expected.length}`;
  const [first, ...rest] = expected;
  if (expected.length === 0) return undefined;
  let problem: string | undefined;
  for (const [index, candidate] of actual.entries()) {
    const attempt = bindings.copy();
    problem =
      valueMismatch(first, candidate, attempt, `${path}[${index}]`) ??
      arrayMismatch(rest, actual.toSpliced(index, 1), attempt, path);
    if (problem === undefined) {
      bindings.replaceWith(attempt);
      return undefined;
    }
  }
  return problem;
}

/** Matches the actor in a dot like `53a19d:3:1` (a replica ID suffix and an epoch) in CLI tables. */
const actorPattern = /\b[0-9a-f]{6,14}:\d+(?=:\d+)/g;
/** Matches a plan ID where it is first printed. */
const planPattern = /(?<=^plan )[0-9a-f]{6}\b/g;
const timePattern = /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d+Z/g;

function linesMismatch(
  expected: readonly string[],
  actual: readonly string[],
  bindings: Bindings,
): string | undefined {
  const [line, ...rest] = expected;
  if (line === undefined) return actual.length === 0 ? undefined : `unexpected line "${actual[0]}"`;
  if (line.trim() === elided) {
    let problem: string | undefined;
    for (let skipped = 0; skipped <= actual.length; skipped++) {
      const attempt = bindings.copy();
      problem = linesMismatch(rest, actual.slice(skipped), attempt);
      if (problem === undefined) {
        bindings.replaceWith(attempt);
        return undefined;
      }
    }
    return problem;
  }
  if (actual[0] === undefined) return `"${line}" is missing`;
  if (!lineMatches(line, actual[0], bindings)) return `"${actual[0]}" does not match "${line}"`;
  return linesMismatch(rest, actual.slice(1), bindings);
}

function lineMatches(expected: string, actual: string, bindings: Bindings): boolean {
  for (const pattern of [actorPattern, timePattern, planPattern]) {
    const written = expected.match(pattern) ?? [];
    const found = actual.match(pattern) ?? [];
    if (!expected.includes(elided) && written.length !== found.length) return false;
    for (const [index, name] of written.entries()) {
      if (found[index] === undefined || !bindings.bind(name, found[index])) return false;
    }
  }
  const parts = bindings.apply(expected.trimEnd()).split(elided);
  const pattern = parts.map((part) => part.replaceAll(/[\\^$.*+?()[\]{}|]/g, '\\$&')).join('.*');
  return new RegExp(`^${pattern}$`).test(actual.trimEnd());
}
