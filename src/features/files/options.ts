import type { Given, Resolved } from '../../config/field.ts';
import { address, count, fields, size, text } from '../../config/kinds.ts';
import { serverTls } from '../../io/tls/tls-fields.ts';

/** The option `files` of a node. */
export const filesFields = fields({
  /** Serves signed URLs over HTTP on this `host:port`. @defaultValue no port */
  listen: address({
    flag: '--files <HOST:PORT>',
    variable: 'SCALEBUS_FILES',
    key: 'files',
    about: 'serve signed file URLs to devices over HTTP',
  }),
  /** The base of signed URLs, such as `http://files.example.com`. @defaultValue the host of this node and the port of `listen` */
  url: text({
    pattern: /^https?:\/\/[\w.:[\]-]+(?:\/[\w.~-]+)*\/?$/,
    expected: 'an address such as http://files.example.com',
    flag: '--files-url <URL>',
    variable: 'SCALEBUS_FILES_URL',
    key: 'filesUrl',
    about: 'base URL at which devices reach the port of --files',
  }),
  /** Enables HTTPS on `listen`. */
  tls: serverTls,
  /**
   * Maximum total size of the cluster's files and uploads. Use the same value on all nodes.
   * @defaultValue limited only by disk space
   */
  bytesMax: size({
    flag: '--files-max <SIZE>',
    variable: 'SCALEBUS_FILES_MAX',
    key: 'filesMax',
    about: 'maximum total size of the files in the cluster',
  }),
  /** Maximum number of files and uploads in the cluster. Use the same value on all nodes. @defaultValue `1000` */
  countMax: count({ max: 5000 }),
  /** On an edge: maximum total size of the hub's files that this node caches. @defaultValue `1GiB` */
  hubBytesMax: size(),
});

/** How a node stores and serves files. */
export interface FilesOptions extends Given<typeof filesFields> {}

/** The node options that this feature reads. */
export interface FilesHostOptions {
  readonly files?: Resolved<typeof filesFields> | undefined;
  readonly edge: object | undefined;
}
