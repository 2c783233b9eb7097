/** Turns tracing on for a node's process if the standard `OTEL_*` variables ask for it. */

import type { Config } from '../config/config.ts';
import { softwareVersion } from '../config/software-version.ts';
import { systemEnv } from '../env/system-env.ts';
import type { Logger } from '../observe/log.ts';
import type { Tracing } from '../observe/tracing/otlp-export.ts';
import { tracingOptions } from '../observe/tracing/tracing-options.ts';

/** Returns `undefined` if tracing is off. Never rejects, because a node must start even if tracing is misconfigured. */
export async function startTracing(config: Config, log: Logger): Promise<Tracing | undefined> {
  const options = tracingOptions(process.env, (message) => log.warn(message));
  if (options === undefined) return undefined;
  try {
    const { exportSpans } = await import('../observe/tracing/otlp-export.ts');
    const tracing = await exportSpans(
      { env: systemEnv(), log },
      {
        ...options,
        recordKeys: config.tracing.recordKeys,
        originMs: performance.timeOrigin,
        node: config.node,
        clusterId: config.cluster.id,
        version: softwareVersion,
      },
    );
    log.info({ protocol: options.protocol, ...options.sampling }, 'exporting traces over OTLP');
    return tracing;
  } catch (error) {
    // Omit the error's message, because it can quote a header that contains a secret.
    log.warn(
      { problem: (error as NodeJS.ErrnoException).code ?? (error as Error).name },
      'tracing is off because the exporter could not start; check the headers and certificates in the OTEL_EXPORTER_OTLP_* variables',
    );
    return undefined;
  }
}
