import type { FeatureRef } from '../../host/feature.js';
import type { Files } from './api.js';
import type { DiskClaims } from './disk-claims.js';
import type { download } from './download.js';
import type { FileStore } from './file-store.js';
import type { HubCache } from './hub-cache.js';
import type { SignedContents } from './signed-contents.js';
import type { upload } from './upload.js';
import type { Catalog } from './catalog.js';
import type { Sweeper } from './sweeper.js';

/** The file feature of a running node. */
export interface RunningFiles {
  readonly store: FileStore;
  /** The list of files and uploads in the registry. */
  readonly catalog: Catalog;
  /** Deletes the bytes of abandoned uploads and of removed files. */
  readonly sweeper: Sweeper;
  /** Reservations of space on this node's disk. */
  readonly claims: DiskClaims;
  /** Reads files by the token of a signed URL. */
  readonly contents: SignedContents;
  /** Cache of the hub's files. Only edge nodes have it. */
  readonly copies: HubCache | undefined;
  readonly upload: typeof upload;
  readonly download: typeof download;
  stop(): Promise<void>;
}

/** Lets other code refer to the file feature without importing its implementation. */
export const filesRef: FeatureRef<RunningFiles, Files> = { name: 'files' };
