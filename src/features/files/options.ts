import type { Given, Resolved } from '../../config/field.js';
import { address, count, fields, size, text } from '../../config/kinds.js';
import { serverTls } from '../../io/tls/tls-fields.js';

/** The option `files` of a node. */
export const filesFields = fields({
  /** Serves signed addresses by HTTP on this `host:port`. @defaultValue no port */
  listen: address({
    flag: '--files <HOST:PORT>',
    variable: 'SCALEBUS_FILES',
    key: 'files',
    about: 'serve signed addresses of files to devices, by HTTP',
  }),
  /** How signed addresses begin, such as `http://files.example.com`. @defaultValue the host of this node and the port of `listen` */
  url: text({
    pattern: /^https?:\/\/[\w.:[\]-]+(?:\/[\w.~-]+)*\/?$/,
    expected: 'an address such as http://files.example.com',
    flag: '--files-url <URL>',
    variable: 'SCALEBUS_FILES_URL',
    key: 'filesUrl',
    about: 'how devices reach the port of --files',
  }),
  /** Turns on HTTPS at `listen`. */
  tls: serverTls,
  /** The size of all files and uploads of the cluster. Give all nodes the same value. @defaultValue no limit but the disks */
  bytesMax: size({
    flag: '--files-max <SIZE>',
    variable: 'SCALEBUS_FILES_MAX',
    key: 'filesMax',
    about: 'the size of all files of the cluster',
  }),
  /** The number of all files and uploads of the cluster. Give all nodes the same value. @defaultValue `1000` */
  countMax: count({ most: 5000 }),
  /** At an edge: the size of all files of the hub that this node keeps. @defaultValue `1GiB` */
  hubBytesMax: size(),
});

/** How a node stores and serves files. */
export interface FilesOptions extends Given<typeof filesFields> {}

/** The options of a node that the feature reads. */
export interface FilesHostOptions {
  readonly files?: Resolved<typeof filesFields> | undefined;
  readonly edge: object | undefined;
}
