/**
 * The requests that a node, as a client of the embedded registry, sends to the voters (the nodes that run Raft), and
 * their binary encoding. Commands change the state, and queries do not go through the Raft log.
 */
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { RegistryCommit } from '../api/registry-backend.ts';
import { nameBytesMax, readCommit, readOptional, writeCommit, writeOptional } from './key-format.ts';

/** The first byte of a message. A future format must use new numbers. */
export const messageKinds = { raft: 1, commands: 2, queries: 3, answers: 4 } as const;

/**
 * A request that goes through the Raft log: a commit, or the opening or closing of a session. With `listPath`, the
 * response to a commit also lists the keys at and below that path.
 */
export type Command =
  | {
      readonly type: 'commit';
      readonly id: number;
      readonly commit: RegistryCommit;
      readonly listPath: string | undefined;
      /** Set by the leader for a commit that is applied even if the registry is full; see `admission.ts`. */
      readonly isExempt?: true;
    }
  | { readonly type: 'open'; readonly id: number; readonly sessionMs: number }
  | { readonly type: 'close'; readonly id: number; readonly session: string };

/** The fields with which the voters detect a command that has already run. */
export interface CommandOrigin {
  /** Random id of the client. Empty for the leader's own commands. */
  readonly client: string;
  /** The client is not waiting for any command with a lower id. */
  readonly lowestId: number;
  /** The log had reached this index before any of the commands was first sent. */
  readonly sinceIndex: number;
}

/** The commands of one client message, which become one log entry. */
export interface CommandBatch extends CommandOrigin {
  readonly commands: readonly Command[];
}

const queryTypes = [
  'status',
  'get',
  'list',
  'stale-get',
  'stale-list',
  'follow',
  'unfollow',
  'renew',
  'enlist',
  'add',
  'remove',
] as const;

/**
 * A request that is not written to the log as a command. `follow` and `unfollow` start and end a watch, and `renew`
 * extends a session. `enlist` makes a node prepare to become a voter. `add` and `remove` change the voters.
 */
export interface Query {
  readonly type: (typeof queryTypes)[number];
  readonly id: number;
  /** A path, a session id or an address, depending on `type`. */
  readonly subject: string;
  /** The revision after which a `follow` starts. Other types ignore it. */
  readonly revision: number;
}

const commandTypes = ['commit', 'open', 'close', 'exempt-commit'] as const;
/** Once a message has reached this size, further commands go into the next one. */
const batchBytes = 0x4_0000;

/** Encodes commands as one or more messages. */
export function encodeCommands({ client, lowestId, sinceIndex, commands }: CommandBatch): readonly Uint8Array[] {
  const messages: Uint8Array[] = [];
  const writer = new ByteWriter();
  for (const command of commands) {
    if (writer.length === 0) {
      writer.u8(messageKinds.commands);
      writer.text(client);
      writer.varint(lowestId);
      writer.varint(sinceIndex);
    }
    writeCommand(writer, command);
    if (writer.length < batchBytes) continue;
    messages.push(writer.take());
    writer.reset();
  }
  return writer.length === 0 ? messages : [...messages, writer.view()];
}

/** Returns `undefined` for a malformed message. */
export function decodeCommands(bytes: Uint8Array): CommandBatch | undefined {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== messageKinds.commands) return undefined;
  const commands: Command[] = [];
  const batch = { client: reader.text(64), lowestId: reader.varint(), sinceIndex: reader.varint(), commands };
  while (reader.ok && reader.remaining > 0) commands.push(readCommand(reader));
  return reader.ok ? batch : undefined;
}

export function encodeQueries(queries: readonly Query[]): Uint8Array {
  const writer = new ByteWriter(64);
  writer.u8(messageKinds.queries);
  for (const { type, id, subject, revision } of queries) {
    writer.u8(queryTypes.indexOf(type));
    writer.varint(id);
    writer.text(subject);
    writer.varint(revision);
  }
  return writer.take();
}

/** Returns `undefined` for a malformed message. */
export function decodeQueries(bytes: Uint8Array): readonly Query[] | undefined {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== messageKinds.queries) return undefined;
  const queries: Query[] = [];
  while (reader.ok && reader.remaining > 0) {
    const type = queryTypes[reader.u8()];
    if (type === undefined) return undefined;
    queries.push({ type, id: reader.varint(), subject: reader.text(nameBytesMax), revision: reader.varint() });
  }
  return reader.ok ? queries : undefined;
}

function writeCommand(writer: ByteWriter, command: Command): void {
  const isExempt = command.type === 'commit' && command.isExempt === true;
  writer.u8(commandTypes.indexOf(isExempt ? 'exempt-commit' : command.type));
  writer.varint(command.id);
  if (command.type === 'open') writer.varint(command.sessionMs);
  else if (command.type === 'close') writer.text(command.session);
  else {
    writeCommit(writer, command.commit);
    writeOptional(writer, command.listPath);
  }
}

function readCommand(reader: ByteReader): Command {
  const type = commandTypes[reader.u8()];
  const id = reader.varint();
  if (type === 'commit') return { type, id, commit: readCommit(reader), listPath: readOptional(reader) };
  if (type === 'exempt-commit') {
    return { type: 'commit', id, commit: readCommit(reader), listPath: readOptional(reader), isExempt: true };
  }
  if (type === 'open') return { type, id, sessionMs: reader.varint() };
  if (type === undefined) reader.fail();
  return { type: 'close', id, session: reader.text(nameBytesMax) };
}
