/** The allocator settings that docs/operating/memory.md prescribes, and that the Docker image and the systemd unit use. */
export const allocatorEnvironment: Readonly<Record<string, string>> = {
  MALLOC_ARENA_MAX: '2',
  MALLOC_MMAP_THRESHOLD_: '262144',
};
