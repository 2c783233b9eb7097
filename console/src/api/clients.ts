/** Clients for the public API of the node that served the page. */

import { type Client, createClient, type Interceptor, type Transport } from '@connectrpc/connect';
import { createGrpcWebTransport } from '@connectrpc/connect-web';
import { AccessService } from '../gen/kindred/v1/access_pb.ts';
import { BucketService } from '../gen/kindred/v1/bucket_pb.ts';
import { ClusterService } from '../gen/kindred/v1/cluster_pb.ts';
import { DiagnosticService } from '../gen/kindred/v1/diagnostic_pb.ts';
import { HistoryService } from '../gen/kindred/v1/history_pb.ts';
import { KeyValueService } from '../gen/kindred/v1/kv_pb.ts';
import { OperationService } from '../gen/kindred/v1/operation_pb.ts';
import { TopologyService } from '../gen/kindred/v1/topology_pb.ts';
import { WatchService } from '../gen/kindred/v1/watch_pb.ts';
import { rootUrl } from './root.ts';
import { credentialHeaders } from './token.ts';

const authorize: Interceptor = (next) => (request) => {
  for (const [name, value] of Object.entries(credentialHeaders())) {
    if (!request.header.has(name)) request.header.set(name, value);
  }
  return next(request);
};

/** gRPC-Web reports a failed call with HTTP status 200, so the browser doesn't log expected failures as errors. */
const transport: Transport = createGrpcWebTransport({ baseUrl: rootUrl, interceptors: [authorize] });

export const access: Client<typeof AccessService> = createClient(AccessService, transport);
export const buckets: Client<typeof BucketService> = createClient(BucketService, transport);
export const cluster: Client<typeof ClusterService> = createClient(ClusterService, transport);
export const diagnostics: Client<typeof DiagnosticService> = createClient(DiagnosticService, transport);
export const histories: Client<typeof HistoryService> = createClient(HistoryService, transport);
export const keyValue: Client<typeof KeyValueService> = createClient(KeyValueService, transport);
export const operations: Client<typeof OperationService> = createClient(OperationService, transport);
export const topology: Client<typeof TopologyService> = createClient(TopologyService, transport);
export const watches: Client<typeof WatchService> = createClient(WatchService, transport);
