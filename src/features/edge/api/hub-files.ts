import type { ExtensionPoint } from '../../../host/feature.js';
import { perNode } from '../../../host/host-of.js';

/** The content of a file. */
export interface HubFile {
  /** The last segment of the name of its file. */
  readonly name: string;
  readonly size: number;
  readonly sha256: string;
  /** It signs the tickets of this content. Only those who have the bytes get it. */
  readonly key: Uint8Array;
}

/** The parts of a content, from the index `from` on. */
export interface WantedParts {
  readonly ticket: string;
  readonly from: number;
}

/** What a hub tells an edge that has a ticket. */
export interface FilesForEdges {
  describe(ticket: string, edge: string): Promise<HubFile>;
  read(wanted: WantedParts, edge: string): AsyncIterable<Uint8Array>;
}

/** The store of files adds its answers here. */
export const filesForEdges: ExtensionPoint<FilesForEdges> = { name: 'files for edges' };

/** A request of the hub as the edge passes it on. */
export interface AdaptedRequest {
  readonly value: unknown;
  /** Gives the answer for the hub. */
  readonly adaptAnswer: (answer: unknown) => unknown;
}

/** See `HubAccess.adaptRequest`. */
export type AdaptRequest = (topic: string, value: unknown) => Promise<AdaptedRequest> | undefined;

/** Where the link to the hub meets the store of files, on a node of an edge. */
export interface HubAccess {
  /** The edge sets it. Its methods fail with `unavailable` while there is no connection. */
  files?: {
    describe(ticket: string): Promise<HubFile>;
    read(wanted: WantedParts, signal: AbortSignal): AsyncIterable<Uint8Array>;
  };
  /** The store sets it. It gives `undefined` for a request of the hub that stays as it is. */
  adaptRequest?: AdaptRequest;
}

/** See `HubAccess`. */
export const hubAccessOf = perNode('access to the hub', (): HubAccess => ({}));
