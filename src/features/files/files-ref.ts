import type { FeatureRef } from '../../host/feature.ts';
import type { Files } from './api.ts';
import type { DiskClaims } from './disk-claims.ts';
import type { download } from './download.ts';
import type { FileStore } from './file-store.ts';
import type { HubCache } from './hub-cache.ts';
import type { SignedContents } from './signed-contents.ts';
import type { upload } from './upload.ts';
import type { Catalog } from './catalog.ts';
import type { Sweeper } from './sweeper.ts';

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
