/**
 * Server reflection (v1, and v1alpha for older clients), so that grpcurl and `buf curl` work without proto files.
 *
 * The messages are encoded and decoded by hand. The usual package uses google-protobuf, which loops forever on an unterminated
 * group. A request of a few bytes could hang the whole node.
 */

import { fromBinary } from '@bufbuild/protobuf';
import { BinaryReader, BinaryWriter } from '@bufbuild/protobuf/wire';
import { type DescriptorProto, FileDescriptorProtoSchema } from '@bufbuild/protobuf/wkt';
import { status } from '@grpc/grpc-js';
import { type DuplexCall, type Service, service } from './service.ts';

type Query =
  | { readonly ask: 'file' | 'symbol' | 'extension' | 'extensions-of'; readonly name: string }
  | { readonly ask: 'services' | 'unknown'; readonly name: string };

interface Request {
  readonly host: string;
  readonly query: Query;
  /** The original request, which the response echoes. */
  readonly bytes: Uint8Array;
}

// The field numbers of grpc.reflection.v1.ServerReflectionRequest. They are part of the protocol and must not change.
const asks = new Map<number, Query['ask']>([
  [3, 'file'],
  [4, 'symbol'],
  [5, 'extension'],
  [6, 'extensions-of'],
  [7, 'services'],
]);

const requestType = {
  encode: (): BinaryWriter => new BinaryWriter(),
  decode(bytes: Uint8Array): Request {
    const reader = new BinaryReader(bytes);
    let host = '';
    let query: Query = { ask: 'unknown', name: '' };
    while (reader.pos < reader.len) {
      const [field, wireType] = reader.tag();
      const ask = asks.get(field);
      if (wireType !== 2 || (field !== 1 && ask === undefined)) reader.skip(wireType, field);
      else if (field === 1) host = reader.string();
      else if (ask === 'extension') {
        // Skip the extension's type and number, because this server has no extensions.
        reader.skip(wireType, field);
        query = { ask, name: '' };
      } else if (ask !== undefined) query = { ask, name: reader.string() };
    }
    return { host, query, bytes };
  },
};

const responseType = {
  encode: (response: BinaryWriter): BinaryWriter => response,
  decode: (): BinaryWriter => new BinaryWriter(),
};

/** `descriptors` is an encoded FileDescriptorSet, and `serviceNames` holds the full names of the services to list. */
export function reflectionServices(
  descriptors: Uint8Array,
  serviceNames: readonly string[],
): readonly Service[] {
  const files = new DescribedFiles(descriptors);
  return ['v1', 'v1alpha'].map((version) => {
    const definition = {
      fullName: `grpc.reflection.${version}.ServerReflection`,
      methods: {
        serverReflectionInfo: {
          name: 'ServerReflectionInfo',
          requestType,
          requestStream: true,
          responseType,
          responseStream: true,
        },
      },
    } as const;
    const serverReflectionInfo = (call: DuplexCall<Request, BinaryWriter>): void =>
      call.listen({
        message(request) {
          if (!call.send(responseTo(request, files, serviceNames))) call.pause();
        },
        drained: () => call.resume(),
        halfClosed: () => call.end(),
        cancelled: () => {},
        shutdown: () => call.end(),
      });
    return service(
      definition,
      { serverReflectionInfo },
      { serverReflectionInfo: 'none' },
      { alwaysOn: true },
    );
  });
}

function responseTo(
  { host, query, bytes }: Request,
  files: DescribedFiles,
  serviceNames: readonly string[],
): BinaryWriter {
  const response = new BinaryWriter();
  response.uint32(10).string(host);
  response.uint32(18).bytes(bytes);
  switch (query.ask) {
    case 'services': {
      response.uint32(50).fork();
      for (const name of serviceNames) response.uint32(10).fork().uint32(10).string(name).join();
      return response.join();
    }
    case 'file':
    case 'symbol': {
      const found = query.ask === 'file' ? files.byName(query.name) : files.bySymbol(query.name);
      if (found === undefined) return failed(response, status.NOT_FOUND, `no such ${query.ask}`);
      response.uint32(34).fork();
      for (const file of found) response.uint32(10).bytes(file);
      return response.join();
    }
    case 'extension':
    case 'extensions-of':
      return failed(response, status.NOT_FOUND, 'this API has no extensions');
    case 'unknown':
      return failed(response, status.UNIMPLEMENTED, 'unsupported reflection request');
  }
}

function failed(response: BinaryWriter, code: status, message: string): BinaryWriter {
  return response.uint32(58).fork().uint32(8).int32(code).uint32(18).string(message).join();
}

interface DescribedFile {
  readonly bytes: Uint8Array;
  readonly imports: readonly string[];
}

class DescribedFiles {
  readonly #files = new Map<string, DescribedFile>();
  /** Maps the full name of a message, enum, service or method to the file that defines it. */
  readonly #symbols = new Map<string, string>();

  constructor(descriptors: Uint8Array) {
    const reader = new BinaryReader(descriptors);
    while (reader.pos < reader.len) {
      const [field, wireType] = reader.tag();
      if (field !== 1 || wireType !== 2) {
        reader.skip(wireType, field);
        continue;
      }
      // Keep the original bytes, so that clients get exactly what the compiler wrote.
      const bytes = reader.bytes();
      const file = fromBinary(FileDescriptorProtoSchema, bytes);
      this.#files.set(file.name, { bytes, imports: file.dependency });
      const scope = file.package === '' ? '' : `${file.package}.`;
      for (const each of file.enumType) this.#symbols.set(scope + each.name, file.name);
      for (const each of file.messageType) this.#addMessage(scope, each, file.name);
      for (const each of file.service) {
        this.#symbols.set(scope + each.name, file.name);
        for (const { name } of each.method) this.#symbols.set(`${scope}${each.name}.${name}`, file.name);
      }
    }
  }

  /** Returns the file followed by its transitive imports, or undefined if there is no such file. */
  byName(name: string): readonly Uint8Array[] | undefined {
    if (!this.#files.has(name)) return undefined;
    // Iterating over a Set also visits entries added along the way, each once.
    const names = new Set([name]);
    const found: Uint8Array[] = [];
    for (const each of names) {
      const file = this.#files.get(each);
      if (file === undefined) continue;
      found.push(file.bytes);
      for (const imported of file.imports) names.add(imported);
    }
    return found;
  }

  bySymbol(symbol: string): readonly Uint8Array[] | undefined {
    const file = this.#symbols.get(symbol);
    return file === undefined ? undefined : this.byName(file);
  }

  #addMessage(scope: string, message: DescriptorProto, file: string): void {
    const name = scope + message.name;
    this.#symbols.set(name, file);
    for (const each of message.enumType) this.#symbols.set(`${name}.${each.name}`, file);
    for (const each of message.nestedType) this.#addMessage(`${name}.`, each, file);
  }
}
