/** The standard health service (grpc.health.v1). It reports SERVING for the server and each service until the node drains. */

import { status } from '@grpc/grpc-js';
import {
  HealthDefinition,
  HealthCheckResponse_ServingStatus as ServingStatus,
} from '../gen/grpc/health/v1/health.ts';
import { type Service, type StreamingCall, service } from './service.ts';
import { StatusError } from './status.ts';

export class Health {
  readonly #names: ReadonlySet<string>;
  /** One callback per open watch. The limit on streams per connection bounds their number. */
  readonly #watches = new Set<() => void>();
  #serving = true;
  #closed = false;

  /** `names` lists the full names of the services that clients can check. The empty name means the whole server. */
  constructor(names: readonly string[]) {
    this.#names = new Set(['', ...names]);
  }

  stopServing(): void {
    this.#serving = false;
    this.#wakeAll();
  }

  /** Ends all watches, so that the server can close. */
  close(): void {
    this.#closed = true;
    this.#wakeAll();
  }

  service(): Service {
    return service(
      HealthDefinition,
      {
        check: ({ service: name }) => {
          const known = this.#response(name);
          if (known !== ServingStatus.SERVICE_UNKNOWN) return Promise.resolve({ status: known });
          const message = 'unknown service name';
          return Promise.reject(new StatusError({ code: status.NOT_FOUND, message, detail: undefined }));
        },
        watch: ({ service: name }, call) => this.#watch(name, call),
      },
      // No permission is required, because load balancers and process supervisors don't send access tokens.
      { check: 'none', watch: 'none' },
      { alwaysOn: true },
    );
  }

  #response(name: string): ServingStatus {
    if (!this.#names.has(name)) return ServingStatus.SERVICE_UNKNOWN;
    return this.#serving ? ServingStatus.SERVING : ServingStatus.NOT_SERVING;
  }

  async #watch(name: string, call: StreamingCall<{ status: ServingStatus }>): Promise<void> {
    let last: ServingStatus | undefined;
    let wake: (() => void) | undefined;
    const changed = (): void => wake?.();
    this.#watches.add(changed);
    call.onCancel(() => {
      this.#watches.delete(changed);
      wake?.();
    });
    while (!call.cancelled && !this.#closed) {
      const now = this.#response(name);
      if (now !== last) {
        last = now;
        await call.send({ status: now });
        continue;
      }
      await new Promise<void>((resolve) => {
        wake = resolve;
      });
    }
    this.#watches.delete(changed);
  }

  #wakeAll(): void {
    for (const wake of [...this.#watches]) wake();
  }
}
