import type { Logger } from '../observe/log.ts';
import { EngineError } from './engine.ts';

/**
 * Returns the error handler for background work, such as "hint replay". A storage error is logged at debug level, because the
 * store has already reported it and the node is shutting down. Any other error is a bug.
 */
export function logFailure(log: Logger, work: string): (error: unknown) => void {
  return (error) => {
    if (error instanceof EngineError) log.debug({ error }, `${work} stopped because the store failed`);
    else log.error({ error }, `${work} failed unexpectedly`);
  };
}
