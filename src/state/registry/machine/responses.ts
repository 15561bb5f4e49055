/**
 * The responses that the voters of the embedded registry (the nodes that run Raft) send to their clients, and their
 * binary encoding. The `id` of a response is that of its request. A watch gets any number of `changes` responses.
 */
import { ByteReader, type ByteWriter } from '../../../base/bytes.ts';
import { type ErrorCode, isErrorCode } from '../../../base/errors.ts';
import type { RegistryChange, RegistryListing } from '../api/registry-backend.ts';
import { nameBytesMax, readChange, readKey, readList, writeChange, writeKey, writeList } from './key-format.ts';
import { messageKinds } from './requests.ts';

const roles = ['client', 'standby', 'candidate', 'follower', 'leader'] as const;

/** A node's role and progress in the embedded registry. */
export interface VoterStatus {
  /**
   * `client`: the node has no log. `standby`: it has a log, but does not vote. `candidate`: it knows of no leader that
   * is ready.
   */
  readonly role: (typeof roles)[number];
  readonly node: string;
  /** The id of the voter. */
  readonly voter: string;
  /** The id of the registry that the voter belongs to. Empty until it joins one. */
  readonly group: string;
  readonly term: number;
  /** Index of the last applied log entry. */
  readonly index: number;
  /** How long a leader had been out of contact with a majority when it stepped down. */
  readonly isolatedMs: number;
  /** The addresses of the voters. */
  readonly voters: readonly string[];
}

/**
 * The result of a request. `value` is the revision of a commit, 1 for any other success, or 0 if the request was
 * refused.
 */
export interface Result {
  readonly type: 'result';
  readonly id: number;
  readonly value: number;
  readonly listing: RegistryListing | undefined;
}

/** A message from a voter to a client. */
export type VoterResponse =
  | Result
  | {
      readonly type: 'changes';
      readonly id: number;
      readonly revision: number;
      readonly changes: readonly RegistryChange[];
    }
  | { readonly type: 'error'; readonly id: number; readonly code: ErrorCode; readonly message: string }
  | { readonly type: 'status'; readonly id: number; readonly status: VoterStatus };

const responseTypes = ['result', 'changes', 'error', 'status'] as const;

/** Appends a response to a message, which can hold several. */
export function writeResponse(writer: ByteWriter, response: VoterResponse): void {
  if (writer.length === 0) writer.u8(messageKinds.answers);
  writer.u8(responseTypes.indexOf(response.type));
  writer.varint(response.id);
  switch (response.type) {
    case 'result':
      writer.varint(response.value);
      writer.u8(response.listing === undefined ? 0 : 1);
      if (response.listing === undefined) return;
      writer.varint(response.listing.revision);
      writeList(writer, response.listing.entries, (entry) => writeKey(writer, entry));
      return;
    case 'changes':
      writer.varint(response.revision);
      writeList(writer, response.changes, (change) => writeChange(writer, change));
      return;
    case 'error':
      writer.text(response.code);
      writer.text(response.message);
      return;
    case 'status':
      writeStatus(writer, response.status);
  }
}

/** Returns `undefined` for a malformed message. */
export function decodeResponses(bytes: Uint8Array): readonly VoterResponse[] | undefined {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== messageKinds.answers) return undefined;
  const responses: VoterResponse[] = [];
  while (reader.ok && reader.remaining > 0) responses.push(readResponse(reader));
  return reader.ok ? responses : undefined;
}

function readResponse(reader: ByteReader): VoterResponse {
  const type = responseTypes[reader.u8()];
  const id = reader.varint();
  if (type === 'result') {
    const value = reader.varint();
    const listing = reader.u8() === 0 ? undefined : { revision: reader.varint(), entries: readList(reader, readKey) };
    return { type, id, value, listing };
  }
  if (type === 'changes') return { type, id, revision: reader.varint(), changes: readList(reader, readChange) };
  if (type === 'status') return { type, id, status: readStatus(reader) };
  if (type === undefined) reader.fail();
  const code = reader.text(nameBytesMax);
  return { type: 'error', id, code: isErrorCode(code) ? code : 'remote', message: reader.text(8 * nameBytesMax) };
}

function writeStatus(writer: ByteWriter, status: VoterStatus): void {
  writer.u8(roles.indexOf(status.role));
  for (const text of [status.node, status.voter, status.group]) writer.text(text);
  for (const count of [status.term, status.index, status.isolatedMs]) writer.varint(count);
  writeList(writer, status.voters, (address) => writer.text(address));
}

function readStatus(reader: ByteReader): VoterStatus {
  const text = (): string => reader.text(nameBytesMax);
  return {
    role: roles[reader.u8()] ?? 'client',
    node: text(),
    voter: text(),
    group: text(),
    term: reader.varint(),
    index: reader.varint(),
    isolatedMs: reader.varint(),
    voters: readList(reader, text),
  };
}
