import { readdirSync, readFileSync, statSync } from 'node:fs';
import { Conversation } from './conversation.ts';

const logLinesMax = 3;

/** Runs commands one at a time in a single Bash process, so that they share variables and background jobs. */
export class Shell {
  readonly #bash: Conversation;
  #marks = 0;

  constructor(environment: NodeJS.ProcessEnv) {
    this.#bash = new Conversation('bash', ['--norc'], environment);
  }

  /** Returns what the command printed on both of its output streams. */
  async run(command: string, timeoutMs?: number): Promise<string> {
    const from = this.#bash.lines.length;
    const mark = `end-of-command-${++this.#marks}`;
    this.#bash.say(`{ ${command}\n} 2>&1 </dev/null; printf '\\n%s\\n' ${mark}`);
    return (await this.#bash.until((line) => line === mark, from, timeoutMs)).join('\n').trimEnd();
  }

  /** Stops the background jobs and the shell. If a job doesn't exit in time, kills it and rejects with its state. */
  async stop(timeoutMs?: number): Promise<void> {
    const jobs = (await this.run('jobs -p')).match(/^\d+$/gm)?.map(Number) ?? [];
    try {
      await this.run('kill $(jobs -p) 2>/dev/null; wait', timeoutMs);
    } catch (cause) {
      const stuck = jobs.filter((pid) => signal(pid, 0));
      // The state comes first, because CI may show only the first lines of an error.
      const report = stuck.map(describeJob).join('\n') || 'the shell is stuck, but all its jobs have exited';
      for (const pid of stuck) signal(pid, 'SIGKILL');
      throw new Error(report, { cause });
    } finally {
      await this.#bash.end('SIGKILL');
    }
  }
}

/** Returns false if the process has exited. */
function signal(pid: number, name: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, name);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ESRCH') return false;
    throw error;
  }
}

function describeJob(pid: number): string {
  const status = orReason(() =>
    readFileSync(`/proc/${pid}/status`, 'utf8')
      .split('\n')
      .filter((line) => /^(State|VmRSS|ShdPnd|SigBlk|SigIgn|SigCgt):/.test(line))
      .map((line) => line.replaceAll(/\s+/g, ' '))
      .join(', '),
  );
  const threads = orReason(() =>
    readdirSync(`/proc/${pid}/task`)
      .map((id) => orReason(() => describeThread(`/proc/${pid}/task/${id}`)))
      .join(', '),
  );
  const log = orReason(() => logTail(`/proc/${pid}/fd/1`));
  return `job ${pid} did not exit after SIGTERM: ${status}\nthreads: ${threads}\nend of its log: ${log}`;
}

/** Returns the thread's name, its state and the kernel function that it waits in. */
function describeThread(path: string): string {
  const nameAndState = /\(.*\) \S/s.exec(readFileSync(`${path}/stat`, 'utf8'))?.[0];
  return `${nameAndState} ${readFileSync(`${path}/wchan`, 'utf8')}`;
}

function logTail(path: string): string {
  // Reading from a pipe would block.
  if (!statSync(path).isFile()) return 'standard output is not a file';
  return readFileSync(path, 'utf8').trimEnd().split('\n').slice(-logLinesMax).join('\n');
}

/** A thread may exit while it is being described, and only Linux has `/proc`. */
function orReason(read: () => string): string {
  try {
    return read();
  } catch (error) {
    return `unavailable (${(error as Error).message})`;
  }
}
