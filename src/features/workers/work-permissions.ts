/**
 * Decides which work an HTTP worker, an external program that fetches tasks, may take: the runs of a job, the records
 * of a stream consumer, the calls of a service, or the events of a group. `Take` is the worker's request. This file
 * also defines the id of a task, which names the permission that is needed to report the task's outcome.
 */
import { limitPatterns } from '../../cluster/access/pattern-size.ts';
import { isRecord } from '../../config/field-errors.ts';
import { toCamelCase } from '../../config/similar-names.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import { parsePattern } from '../../base/topic.ts';
import type { PermissionHolder } from '../../host/operations/operation-request.ts';
import type { Take } from './options.ts';

/**
 * For each kind of work: the permission that it requires, and the required and optional fields of the request. The
 * first required field, such as `job`, identifies the kind.
 */
const workKinds = [
  { right: 'work', needed: ['job'], others: ['options', 'limit', 'waitMs'] },
  { right: 'consume', needed: ['stream', 'consumer'], others: ['options', 'limit', 'waitMs'] },
  { right: 'provide', needed: ['service', 'version', 'methods'], others: ['oneWay'] },
  { right: 'join', needed: ['group', 'topics'], others: ['strategy'] },
] as const;

/** The name of a job, `stream/consumer`, service or group, with the permission (`right`) that it requires. */
export interface WorkName {
  readonly right: (typeof workKinds)[number]['right'];
  readonly name: string;
}

/**
 * The contents of a task id. A worker may report an outcome to any node, which needs only the id to check the
 * permission and to find the node that handed out the task.
 */
export interface WorkId extends WorkName {
  readonly node: string;
  /** Distinguishes the starts of the node. */
  readonly epoch: number;
  /** The number of the worker on that node. */
  readonly worker: number;
}

/** The contents of the id of one task. */
export interface TaskId extends WorkId {
  /** Tasks are numbered from 1, in the order in which they are sent. The number 0 identifies the worker itself. */
  readonly task: number;
  /** For a job: the id of the run, by which another node finds it after this one has stopped. */
  readonly run?: string | undefined;
}

/**
 * Builds the id of a task. The part with its number has only digits, so the id of a run precedes the number as `0`,
 * three digits for each byte, and `999`.
 */
export function writeWorkId({ node, epoch, worker, right, name }: WorkId, task: number, run?: string): string {
  const digits = Array.from(textToBytes(run ?? ''), (byte) => String(byte).padStart(3, '0')).join('');
  return [node, epoch, worker, digits === '' ? task : `0${digits}999${task}`, right, name].join('/');
}

/** Parses the id of a task. Throws `invalid-value`. */
export function readWorkId(id: string): TaskId {
  const [, node, epoch, worker, digits, task, permissionName, name] =
    /^([^/]+)\/(\d+)\/(\d+)\/(?:0((?:[0-2]\d\d)+)999)?(\d+)\/(\w+)\/(.+)$/s.exec(id) ?? [];
  const right = workKinds.find((kind) => kind.right === permissionName)?.right;
  if (node === undefined || right === undefined || name === undefined) {
    throw new ClusterError('invalid-value', `${JSON.stringify(id)} is not the id of a task`, { ran: false });
  }
  const bytes = right === 'work' ? digits?.match(/.../g) : undefined;
  const run = bytes ? bytesToText(Uint8Array.from(bytes, Number)) : undefined;
  return { node, epoch: Number(epoch), worker: Number(worker), task: Number(task), run, right, name };
}

/** The name under which the lease of a task is stored. It has the account, because no other may settle the task. */
export function toLeaseHolder(id: string, user: string): string {
  return JSON.stringify([user, id]);
}

/** Throws `invalid-options` unless the request names exactly one source of work. */
export function toWorkName(take: Take): WorkName {
  const kind = workKinds.find(({ needed }) => take[needed[0]] !== undefined);
  if (kind === undefined) throw new ClusterError('invalid-options', 'give job, stream, service or group');
  const { right: permission, needed: requiredFields, others: optionalFields } = kind;
  const missing = requiredFields.find((field) => take[field] === undefined);
  if (missing !== undefined) throw new ClusterError('invalid-options', `${requiredFields[0]} needs ${missing}`);
  const allowedFields = new Set<string>([...requiredFields, ...optionalFields, 'concurrency', 'leaseMs', 'busy']);
  // A poll has only one response.
  if ((take.limit ?? take.waitMs) === undefined) allowedFields.add('resume');
  const extra = Object.keys(take).find((field) => !allowedFields.has(field) && readField(take, field) !== undefined);
  if (extra !== undefined) {
    const field = extra === 'resume' ? 'limit or wait' : requiredFields[0];
    throw new ClusterError('invalid-options', `${field} cannot be combined with ${extra}`);
  }
  return {
    right: permission,
    name: permission === 'consume' ? `${take.stream}/${take.consumer}` : (take[requiredFields[0]] ?? ''),
  };
}

/** Throws `unauthorized` unless the caller may take this work. */
export function requireWork(take: Take, caller: PermissionHolder): void {
  const { right: permission, name } = toWorkName(take);
  caller.require(permission, name);
  const { options = {}, topics = [] } = take;
  if (!isRecord(options) || 'concurrency' in options) {
    throw new ClusterError('invalid-options', 'give an object as options, and concurrency beside it');
  }
  // Some options need a further permission: `keep` can erase the results of a job, `deadLetter` appends to another
  // stream, and `at` starts runs on a schedule.
  for (const [optionKey, value] of Object.entries(options)) {
    const option = toCamelCase(optionKey);
    if (isKeepOption(option)) caller.require('manage', 'registry');
    if (option === 'deadLetter') caller.require('append', String(value));
    if (option === 'at') caller.require('start', name);
  }
  limitPatterns(topics);
  // A member takes events away from the other members of its group, so it must be allowed to read all of them.
  for (const { text } of topics.flatMap((pattern) => parsePattern(pattern))) {
    if (caller.allows('subscribe', toSampleTopic(text))) continue;
    throw new ClusterError('unauthorized', `${caller.name} needs the permission subscribe for all of ${text}`, {
      ran: false,
    });
  }
}

/**
 * Converts a normalized pattern to a sample topic, in which the placeholder `%` replaces each wildcard: `/orders/*`
 * becomes `/orders/%`. A permission for `/orders/1` does not match that sample. Only a permission that has a wildcard
 * in the same place does, so one check of the sample covers the whole pattern.
 */
export function toSampleTopic(pattern: string): string {
  return pattern.replaceAll('**', '%/%').replaceAll('*', '%');
}

/**
 * True for the job option `keep`, the time for which ended runs are retained. If several programs define a job, the
 * shortest `keep` applies, so one worker could erase the ids and results of the whole job.
 */
export function isKeepOption(option: string): boolean {
  return /^keep(?:Ms)?$/.test(toCamelCase(option));
}
