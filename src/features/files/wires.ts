import { call, defineService } from '../../cluster/rpc/contract.js';
import type { Duration } from '../../config/units.js';
import { contractOf, defineWire, idempotent } from '../../host/operations/wire.js';
import type { HubFile } from '../edge/api/hub-files.js';
import type { FileInfo, SignedFile } from './api.js';

/** A file is stored in records of this size. Only the last one is shorter. */
export const partBytes: number = 256 * 1024;

/** The most bytes that one call writes or reads. */
export const callBytesMax: number = 4 * partBytes;

/** The time that `finish` may take, because it reads the whole file. */
export const finishMs = 1_800_000;

/** Names a file. */
export interface NamedFile {
  readonly name: string;
}

/** Names an upload. */
export interface NamedUpload extends NamedFile {
  readonly upload: string;
}

/** What is known of a file before its upload. */
export interface UploadWish extends NamedFile {
  readonly size?: number | undefined;
  readonly sha256?: string | undefined;
  readonly resume?: boolean | undefined;
}

/** An upload that takes bytes. */
export interface OpenUpload {
  readonly upload: string;
  /** The bytes that the cluster has already. */
  readonly offset: number;
}

/** Bytes for an upload. Without any, the call only says that the uploader lives. */
export interface UploadBytes extends NamedUpload {
  readonly offset: number;
  readonly bytes: Uint8Array;
}

/** What the uploader has sent. */
export interface UploadEnd extends NamedUpload {
  readonly size: number;
  readonly sha256?: string | undefined;
}

/** Some bytes of a file. */
export interface FileRange extends NamedFile {
  readonly sha256?: string | undefined;
  readonly offset?: number | undefined;
  readonly length?: number | undefined;
}

/** The service of every node that has a data folder, in a cluster with a registry. */
export const filesService = {
  name: 'scalebus.files',
  version: '1.0.0',
  absent: {
    code: 'unavailable',
    text: 'no node can keep files: that needs a registry (--registry), and a node of this release with a data directory (--data)',
  },
} as const;

/** The methods of the service. Any node can answer each of them, also in the middle of an upload. */
export const wires = {
  list: defineWire(filesService, 'list', call<{ readonly prefix?: string }, readonly FileInfo[]>(idempotent)),
  info: defineWire(filesService, 'info', call<NamedFile, FileInfo>(idempotent)),
  read: defineWire(filesService, 'read', call<FileRange, Uint8Array>(idempotent)),
  begin: defineWire(filesService, 'begin', call<UploadWish, OpenUpload>(idempotent)),
  write: defineWire(filesService, 'write', call<UploadBytes, { readonly offset: number }>(idempotent)),
  finish: defineWire(filesService, 'finish', call<UploadEnd, FileInfo>(idempotent)),
  abort: defineWire(filesService, 'abort', call<NamedUpload>(idempotent)),
  remove: defineWire(filesService, 'remove', call<NamedFile, boolean>()),
  sign: defineWire(
    filesService,
    'sign',
    call<NamedFile & { readonly expiresIn?: Duration; readonly expiresInMs?: number }, SignedFile>(idempotent),
  ),
};

/** See `filesService`. */
export const filesContract = contractOf(
  filesService,
  Object.values(wires).map((wire) => ({ wire })),
);

/** Bytes that a disk is to take. With an `id` their space is kept until it is released. */
export interface SpaceRequest {
  readonly id?: string;
  readonly bytes: number;
}

/** Each node that may hold files answers for its own disk. See `DiskClaims`. */
export const fileSpaceContract = defineService('scalebus.file-room', {
  version: '1.0.0',
  methods: { claim: call<SpaceRequest, number>(idempotent), release: call<string>(idempotent) },
});

/** The last record of a complete content. Earlier releases write no `tenant`. */
export type Seal = HubFile & { readonly tenant?: string };

/** The service of the nodes of an edge, which keep the files of its hub. */
export const hubCopiesContract = defineService('scalebus.edge-files', {
  version: '1.0.0',
  methods: {
    /** Those who ask take turns by `asker`. */
    open: call<{ readonly ticket: string; readonly asker: string }, Seal>(idempotent),
    part: call<{ readonly content: string; readonly index: number }, Uint8Array>(idempotent),
  },
});
