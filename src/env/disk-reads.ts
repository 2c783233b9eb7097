/** Returns a counter that grows whenever this process reads from a disk instead of the page cache. */
export function diskReadCount(): number {
  return process.resourceUsage().fsRead;
}
