/** An invalid configuration. The message lists all `problems`, one per line. */
export class ConfigError extends Error {
  override readonly name = 'ConfigError';
  readonly code = 'config-invalid';
  readonly problems: readonly string[];
  constructor(problems: readonly string[], options?: ErrorOptions) {
    const count = problems.length === 1 ? '' : ` (${problems.length} problems)`;
    super(`invalid configuration${count}:\n${problems.map((problem) => `  ${problem}`).join('\n')}`, options);
    this.problems = problems;
  }
}
