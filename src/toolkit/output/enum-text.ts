/** Converts the name of an enum constant to its command-line spelling, such as `local-quorum`. */
export function enumText(constant: string, prefix: string): string {
  return constant.replace(prefix, '').replaceAll('_', '-').toLowerCase();
}
