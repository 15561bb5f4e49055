/**
 * The interfaces between the edge feature and the file store. They let a device at an edge download a file of the hub,
 * such as firmware, from the edge. The hub serves the file in parts of a fixed size to an edge that has a signed URL
 * for it. The edge caches the file, and rewrites the URL in the hub's command to one of its own.
 */
import type { ExtensionPoint } from '../../../host/feature.ts';
import { perNode } from '../../../host/host-of.ts';

/** Metadata of a file's content. */
export interface HubFile {
  /** Last segment of the file's name. */
  readonly name: string;
  readonly size: number;
  readonly sha256: string;
  /** Key that signs the URLs of this content. Only those who may read the content get it. */
  readonly key: Uint8Array;
}

/** A request for the parts of a file, starting at index `from`. `ticket` is the signed part of its URL. */
export interface FilePartsRequest {
  readonly ticket: string;
  readonly from: number;
}

/** File access that a hub provides to an edge that has a signed URL. */
export interface FilesForEdges {
  describe(ticket: string, edge: string): Promise<HubFile>;
  read(request: FilePartsRequest, edge: string): AsyncIterable<Uint8Array>;
}

/** Extension point through which the file store serves edges. */
export const filesForEdges: ExtensionPoint<FilesForEdges> = { name: 'files for edges' };

/** A request from the hub, as the edge passes it on. */
export interface AdaptedRequest {
  readonly value: unknown;
  /** Converts the response before it is returned to the hub. */
  readonly adaptResponse: (response: unknown) => unknown;
}

/** Adapts a request from the hub. Returns `undefined` if it needs no change. */
export type AdaptRequest = (topic: string, value: unknown) => Promise<AdaptedRequest> | undefined;

/** Connects the hub link and the file store on an edge node. */
export interface HubAccess {
  /** Set by the edge. The methods fail with `unavailable` while there is no connection. */
  files?: {
    describe(ticket: string): Promise<HubFile>;
    read(request: FilePartsRequest, signal: AbortSignal): AsyncIterable<Uint8Array>;
  };
  /** Set by the file store. */
  adaptRequest?: AdaptRequest;
}

export const hubAccessOf = perNode('access to the hub', (): HubAccess => ({}));
