/**
 * The RPC contracts of the file store, and the types of their messages. A *wire* is the typed descriptor of one method.
 * A *content* is the bytes of one upload or file, stored in a stream of its own. A `ticket` is the token of a signed
 * URL.
 */
import { call, defineService } from '../../cluster/rpc/contract.ts';
import { contractOf, defineWire, idempotent } from '../../host/operations/wire.ts';
import type { HubFile } from '../edge/api/hub-files.ts';
import type { FileInfo, SignedFile } from './api.ts';

/** A file is stored in records of this size. Only the last one is shorter. */
export const partBytes: number = 256 * 1024;

/** Maximum number of bytes that one call writes or reads. */
export const callBytesMax: number = 4 * partBytes;

/** Timeout of `finish`. It is long, because `finish` reads the whole file. */
export const finishTimeoutMs = 1_800_000;

/** Names a file. */
export interface NamedFile {
  readonly name: string;
}

/** Names an upload. */
export interface NamedUpload extends NamedFile {
  readonly upload: string;
}

/** Input of `begin`: what is known about a file before its upload. */
export interface UploadRequest extends NamedFile {
  readonly size?: number | undefined;
  readonly sha256?: string | undefined;
  readonly resume?: boolean | undefined;
}

/** Result of `begin`: an upload that accepts bytes. */
export interface OpenUpload {
  readonly upload: string;
  /** Number of bytes that the cluster already has. */
  readonly offset: number;
}

/** Input of `write`. With empty `bytes`, the call is only a heartbeat. */
export interface UploadBytes extends NamedUpload {
  readonly offset: number;
  readonly bytes: Uint8Array;
}

/** Input of `finish`: the size and hash of what the uploader has sent. */
export interface UploadEnd extends NamedUpload {
  readonly size: number;
  readonly sha256?: string | undefined;
}

/** Input of `read`: a byte range of a file. */
export interface FileRange extends NamedFile {
  readonly sha256?: string | undefined;
  readonly offset?: number | undefined;
  readonly length?: number | undefined;
}

/** The files service. Every node with a data directory serves it, if the cluster has a registry. */
export const filesService = {
  name: 'scalebus.files',
  version: '1.0.0',
  absent: {
    code: 'unavailable',
    text: 'no node can keep files: that needs a node with a data directory (--data)',
  },
} as const;

/** The methods of the service. Any node can serve each of them, even in the middle of an upload. */
export const wires = {
  list: defineWire(filesService, 'list', call<{ readonly prefix?: string }, readonly FileInfo[]>(idempotent)),
  info: defineWire(filesService, 'info', call<NamedFile, FileInfo>(idempotent)),
  read: defineWire(filesService, 'read', call<FileRange, Uint8Array>(idempotent)),
  begin: defineWire(filesService, 'begin', call<UploadRequest, OpenUpload>(idempotent)),
  write: defineWire(filesService, 'write', call<UploadBytes, { readonly offset: number }>(idempotent)),
  finish: defineWire(filesService, 'finish', call<UploadEnd, FileInfo>(idempotent)),
  abort: defineWire(filesService, 'abort', call<NamedUpload>(idempotent)),
  remove: defineWire(filesService, 'remove', call<NamedFile, boolean>()),
  sign: defineWire(filesService, 'sign', call<NamedFile & { readonly expiresInMs?: number }, SignedFile>(idempotent)),
};

export const filesContract = contractOf(
  filesService,
  Object.values(wires).map((wire) => ({ wire })),
);

/** A request for disk space. With an `id`, the space stays reserved until it is released. */
export interface SpaceRequest {
  readonly id?: string;
  readonly bytes: number;
}

/**
 * Service by which each node that may store files reserves space on its own disk. `claim` returns the number of missing
 * bytes, which is 0 if there is room. `release` takes the `id` of the request.
 */
export const fileSpaceContract = defineService('scalebus.file-room', {
  version: '1.0.0',
  methods: { claim: call<SpaceRequest, number>(idempotent), release: call<string>(idempotent) },
});

/** The last record of a complete content, with its metadata and signing key. `tenant` is its owner, if stored. */
export type Seal = HubFile & { readonly tenant?: string };

/** Service of the edge nodes (nodes at a remote site), which cache the files of their hub (the central cluster). */
export const hubCacheContract = defineService('scalebus.edge-files', {
  version: '1.0.0',
  methods: {
    /** `asker` identifies the requester, for fair scheduling. */
    open: call<{ readonly ticket: string; readonly asker: string }, Seal>(idempotent),
    part: call<{ readonly content: string; readonly index: number }, Uint8Array>(idempotent),
  },
});
