/** The limit to assume if the system reports none. */
const assumedLimit = 2 ** 20;
let limit: number | undefined;

/** Returns the number of file descriptors that this process may open. Node.js raises it to the hard limit at startup. */
export function descriptorLimit(): number {
  limit ??= readDescriptorLimit();
  return limit;
}

/** Reads the limit from a diagnostic report, which takes several milliseconds. */
export function readDescriptorLimit(): number {
  // Without `excludeNetwork`, the report blocks on a reverse DNS lookup for every open socket (nodejs/node#46060).
  const report = process.report as typeof process.report & { excludeNetwork: boolean };
  const { excludeNetwork } = report;
  report.excludeNetwork = true;
  const { userLimits } = report.getReport() as unknown as {
    readonly userLimits?: { readonly open_files?: { readonly soft: number | 'unlimited' } };
  };
  report.excludeNetwork = excludeNetwork;
  return Number(userLimits?.open_files?.soft) || assumedLimit;
}
