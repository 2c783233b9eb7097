/** The parts of the Kubernetes API that the controller uses. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { request } from './request.ts';

export interface Metadata {
  readonly name: string;
  readonly uid: string;
  readonly resourceVersion: string;
  readonly generation?: number;
  readonly deletionTimestamp?: string;
  readonly labels?: Readonly<Record<string, string>>;
  readonly annotations?: Readonly<Record<string, string>>;
}

interface ContainerState {
  readonly running?: object;
  readonly terminated?: { readonly exitCode: number; readonly message?: string };
}

export interface Pod {
  readonly metadata: Metadata;
  readonly status: {
    readonly podIP?: string;
    readonly conditions?: readonly {
      readonly type: string;
      readonly status: string;
      readonly lastTransitionTime?: string;
    }[];
    readonly containerStatuses?: readonly {
      readonly name: string;
      /** Whether the startup probe has passed. */
      readonly started?: boolean;
      readonly state: ContainerState;
      readonly lastState?: ContainerState;
    }[];
  };
}

export interface StatefulSet {
  readonly metadata: Metadata;
  readonly spec: { readonly replicas: number };
  readonly status: { readonly observedGeneration?: number; readonly updateRevision?: string };
}

/** Calls the API server as the service account of this pod. */
export async function callApi<Result>(method: string, path: string, body?: object): Promise<Result> {
  const { KUBERNETES_SERVICE_HOST, KUBERNETES_SERVICE_PORT, SERVICE_ACCOUNT_DIRECTORY } = process.env;
  if (!KUBERNETES_SERVICE_HOST || !KUBERNETES_SERVICE_PORT || !SERVICE_ACCOUNT_DIRECTORY)
    throw new Error('the controller must run in the pod that the Helm chart creates for it');
  const content = body === undefined ? '' : JSON.stringify(body);
  const response = await request(
    {
      protocol: 'https:',
      host: KUBERNETES_SERVICE_HOST,
      port: KUBERNETES_SERVICE_PORT,
      method,
      path,
      ca: readFileSync(join(SERVICE_ACCOUNT_DIRECTORY, 'ca.crt')),
      headers: {
        // The kubelet rotates the token, so it is read for every call.
        authorization: `Bearer ${readFileSync(join(SERVICE_ACCOUNT_DIRECTORY, 'token'), 'utf8')}`,
        'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
        'content-length': Buffer.byteLength(content),
      },
    },
    content,
  );
  return JSON.parse(response) as Result;
}
