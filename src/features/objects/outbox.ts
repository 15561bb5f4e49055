/**
 * The outbox of an object has the appends and the starts of jobs that its methods have handed on. It is part of the
 * object's record, so an item exists exactly if the change of its method does. An item is checked before it is stored,
 * as the stream or the job would check it, because one that they refuse would block those behind it for ever.
 */
import { assert } from '../../base/assert.ts';
import { readField } from '../../base/errors.ts';
import type { EventDefinition } from '../../cluster/bus/define-event.ts';
import type { StringMap } from '../../cluster/rpc/context-meta.ts';
import type { AppendOptions } from '../../state/streams/api.ts';
import { checkAppend, deferredAppendOptions } from '../../state/streams/api/check-append.ts';
import type { JobContract, JobStart } from '../jobs/api.ts';
import { checkStart } from '../jobs/api/check-start.ts';
import type { ObjectWire, OutboxItem } from './object-wire.ts';
import type { TypeContext } from './type-context.ts';

/** The stored form of an item. It has an `id` by which the stream or the job recognizes a repeated delivery. */
export type OutboxWork = { readonly meta?: StringMap | undefined } & (
  | { readonly stream: string; readonly value: unknown; readonly options: AppendOptions }
  | { readonly job: string; readonly run: JobStart }
);

/** Creates the item for `object.append`. `parts` are its arguments after the stream. */
export function createAppendItem(
  type: TypeContext,
  objectKey: string,
  stream: string,
  parts: readonly unknown[],
): Promise<OutboxItem> {
  const append = (value: unknown, given: unknown): Promise<OutboxItem> => {
    const id = type.createId();
    const chosen = deferredAppendOptions.read('object.append', given);
    const options = { id, ...(chosen.topic === undefined && { key: objectKey }), ...chosen };
    checkAppend(stream, options);
    return Promise.resolve({ id, work: encode(type, { stream, value, options, meta: findMeta(type) }) });
  };
  const [first, second, third] = parts;
  // A value may have a method `append` too, but only a typed event comes with two more arguments.
  const isTyped = parts.length > 2 && isEventDefinition(first);
  return isTyped ? first.append({ append }, Object(second), third) : append(first, second);
}

/** Creates the item for `object.startJob`. */
export function createJobItem(type: TypeContext, job: string | JobContract, given: JobStart): Promise<OutboxItem> {
  const meta = findMeta(type);
  return checkStart(job, given, type.clock.wallMs()).then((run) => ({
    id: type.createId(),
    work: encode(type, { job: typeof job === 'string' ? job : job.name, run, meta }),
  }));
}

/** Decodes the items with which an object responds to a call of the kind `outbox`. */
export function readOutbox(wire: ObjectWire, response: Uint8Array): readonly { id: string; work: OutboxWork }[];
export function readOutbox(wire: ObjectWire, response: Uint8Array): readonly { id: string; work: unknown }[] {
  const items = wire.readValue(response);
  assert(Array.isArray(items), 'an outbox is a list');
  return items.map(({ id, work }: OutboxItem) => ({ id, work: wire.readValue(work) }));
}

function encode({ codec: wire }: TypeContext, work: OutboxWork): Uint8Array {
  return wire.writeValue(work).slice();
}

function findMeta({ contexts }: TypeContext): StringMap | undefined {
  return contexts?.current()?.meta;
}

function isEventDefinition(value: unknown): value is EventDefinition<string, unknown, unknown> {
  return typeof readField(value, 'append') === 'function';
}
