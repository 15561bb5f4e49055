import { fields } from '../../config/kinds.ts';
import { base64ToBytes } from '../../base/base64.ts';
import { ClusterError } from '../../base/errors.ts';
import { sha256Field } from './method-options.ts';
import { defineCommand, defineGroup, defineNodeCommand } from '../../host/commands/command.ts';
import { flag, toggle } from '../../host/operations/inputs.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import { unchanged } from '../../host/operations/tenant-call.ts';
import { fileToLine, signedToLines } from './commands/file-lines.ts';
import { endpointInputs as inputs } from './inputs.ts';
import { findOwnFile, listOfTenant, toClusterFile } from './tenant-calls.ts';
import { finishTimeoutMs, wires } from './wires.ts';

/** Settings of the operations that read (`view`) and change (`manage`) files. `right` is the required permission. */
const view = { right: ['view', 'files'], hasStrictQuery: true } as const;
const manage = { right: ['manage', 'files'], hasStrictQuery: true, audit: ['name'] } as const;
/**
 * Adapt a call for a tenant: both add its prefix to the file name, and `tenantCallWithFile` also removes it from the
 * result.
 */
const tenantCallWithFile = { input: toClusterFile, output: findOwnFile };
const tenantCall = { input: toClusterFile, output: unchanged };
/** Call options with a timeout that is longer than a stream failover. */
const longTimeout = { timeoutMs: 60_000 };

/**
 * Management operations on files. Each binds a method of the files service (`wire`) to an HTTP endpoint and a CLI
 * command. `handleHttp` replaces the default handler, and `commands` names the CLI commands that do the same.
 */
export const operations = [
  defineGroup('file', 'store files in the cluster, and sign URLs for devices'),
  defineOperation({
    ...view,
    summary: 'list the files',
    input: inputs.list,
    wire: wires.list,
    tenants: listOfTenant,
    http: 'GET /api/files',
    cli: { usage: 'file ls [prefix]', lines: fileToLine, empty: 'there is no such file; see scalebus file put --help' },
  }),
  defineOperation({
    ...view,
    summary: 'get the size and the SHA-256 of a file',
    input: inputs.name,
    wire: wires.info,
    tenants: tenantCallWithFile,
    http: 'GET /api/files/info',
    commands: ['file ls'],
  }),
  defineOperation({
    ...view,
    summary: 'read up to 1 MiB of a file, in Base64',
    input: inputs.read,
    wire: wires.read,
    tenants: tenantCall,
    http: 'GET /api/files/read',
    commands: ['file get'],
  }),
  defineCommand({
    usage: 'file get <name> [path]',
    summary: 'download a file from the cluster',
    flags: fields({ resume: flag('--resume', 'keep an interrupted download, and resume an earlier one', toggle) }),
    run: async (work, input) => (await import('./commands/get-file.ts')).getFile(work, input),
  }),
  defineOperation({
    ...manage,
    summary: 'begin an upload, or find one to resume',
    input: inputs.begin,
    wire: wires.begin,
    tenants: tenantCall,
    http: 'POST /api/files/begin',
    handleHttp: (input, { invoke }) => invoke(wires.begin, input, longTimeout),
    commands: ['file put'],
  }),
  defineOperation({
    ...manage,
    summary: 'add bytes to an upload',
    input: inputs.writeText,
    wire: wires.write,
    tenants: tenantCall,
    http: 'POST /api/files/write',
    audit: false,
    handleHttp: ({ base64, ...position }, { invoke }) =>
      invoke(wires.write, { ...position, bytes: readBase64(base64) }, longTimeout),
    commands: ['file put'],
  }),
  defineOperation({
    ...manage,
    summary: 'verify an upload and store it under its file name',
    input: inputs.finish,
    wire: wires.finish,
    tenants: tenantCallWithFile,
    http: 'POST /api/files/finish',
    handleHttp: (input, { invoke }) => invoke(wires.finish, input, { timeoutMs: finishTimeoutMs }),
    commands: ['file put'],
  }),
  defineOperation({
    ...manage,
    summary: 'delete an upload',
    input: inputs.abort,
    wire: wires.abort,
    tenants: tenantCall,
    http: 'POST /api/files/abort',
    commands: ['file put'],
  }),
  defineNodeCommand({
    usage: 'file put <path> [name]',
    summary: 'store a file in the cluster; it replaces one of the same name',
    flags: fields({
      sha256: flag('--sha256 <HEX>', 'expected hash; other content is rejected', sha256Field),
      resume: flag('--resume', 'keep an interrupted upload for an hour, and resume an earlier one', toggle),
    }),
    run: async (work, input) => {
      const { putFile } = await import('./commands/put-file.ts');
      // Keep the connection after Ctrl-C, so that the command can still delete the upload.
      await work.connect((connected) => putFile(connected, input), { outlastsInterrupt: true });
    },
  }),
  defineOperation({
    ...manage,
    summary: 'delete a file and invalidate its signed URLs',
    input: inputs.name,
    wire: wires.remove,
    tenants: tenantCall,
    http: 'POST /api/files/remove',
    cli: {
      usage: 'file rm <name>',
      show: (work, isRemoved, { name }) => {
        if (!isRemoved) throw new ClusterError('not-found', `there is no file ${name}`);
        work.print({ name, removed: true }, `removed ${name}`);
      },
    },
  }),
  defineOperation({
    ...manage,
    summary: 'create a signed URL and its ticket, with which anybody can read the current content of a file',
    input: inputs.sign,
    wire: wires.sign,
    tenants: tenantCallWithFile,
    http: 'POST /api/files/sign',
    recorded: { isFrequent: true },
    cli: { usage: 'file sign <name>', lines: signedToLines },
  }),
];

function readBase64(text: string): Uint8Array {
  try {
    return base64ToBytes(text);
  } catch (cause) {
    throw new ClusterError('invalid-value', 'base64: give the bytes in Base64', { cause, ran: false });
  }
}
