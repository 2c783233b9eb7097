/** A field's location, such as `['members', 1, 'zone']`. */
export type Path = readonly (string | number)[];

/** A violated constraint on the fields in `paths`. The message is printed after the name of the first field. */
export interface Problem {
  readonly paths: readonly Path[];
  readonly message: string;
}

/** Formats a path as `members[1].zone`. */
export function pathText(path: Path): string {
  return path
    .map((part, index) => (typeof part === 'number' ? `[${part}]` : index === 0 ? part : `.${part}`))
    .join('');
}
