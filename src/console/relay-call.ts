import { isSystemService } from '../cluster/access/system-names.ts';
import type { InvokeOptions } from '../cluster/rpc/api.ts';
import { formOf } from '../config/field.ts';
import { read } from '../config/read.ts';
import { assert } from '../base/assert.ts';
import { base64ToBytes } from '../base/base64.ts';
import { ClusterError, readField } from '../base/errors.ts';
import { toHeapBytes } from '../base/heap-bytes.ts';
import { withoutUndefined } from '../base/option-checks.ts';
import { callWire, follow } from '../host/operations/call-nodes.ts';
import { type AuditRule, findAction, findSubject, isFrequentRequest } from '../host/operations/audit-rule.ts';
import { type Live, liveItems } from '../host/operations/live.ts';
import { findNamedPermission, needsKey, type Operation } from '../host/operations/operation.ts';
import { createMsgpackCodec } from '../io/codec/msgpack-codec.ts';
import { isIterable } from './clients/operation-calls.ts';
import { allowCall } from './clients/service-calls.ts';
import type { ConsoleOperationRequest } from './own-request.ts';
import { isTraffic } from './traffic.ts';

/**
 * A service call that the command line sends to the console, the HTTP server of a node. It does so when it has a user's
 * login but not the cluster key, without which it cannot connect to the nodes directly.
 */
export interface RelayedCall {
  readonly service: string;
  readonly method: string;
  /** The input as MessagePack in Base64, because JSON would change bytes, dates and large numbers. */
  readonly input: string;
  readonly node?: string;
  readonly timeoutMs?: number;
  readonly isStream?: boolean;
}

/** How a relayed call is run and audited. */
interface CallPlan {
  readonly audit: AuditRule | undefined;
  /** Checks the permissions and makes the call. Returns a promise, or the items of a stream. */
  readonly run: (options: InvokeOptions) => unknown;
}

const codec = createMsgpackCodec({ codeGeneration: false, compiledShapes: false });
/** Heap limit of a decoded input. It is about what the JSON body of the other endpoints may take. */
const inputHeapBytesMax = 16 * 1024 * 1024;

/**
 * Serves `POST /api/relay`: checks the user's permission, makes the call on the user's behalf, and writes the audit
 * log.
 *
 * A method of a built-in service is allowed only if there is an *operation* for it, which is the declaration of an API
 * request with its permission and audit rule. The field `wire` of an operation names its service method. A service of
 * the application needs the permission `call`. See docs/decisions/0054-people-and-scripts.md.
 */
export async function relayCall(
  call: RelayedCall,
  request: ConsoleOperationRequest,
): Promise<Uint8Array | Live<Uint8Array>> {
  const input = decodeInput(call.input);
  // One encoded byte can become a whole object, so charge the decoded size and not that of the body.
  request.chargeMemory(toHeapBytes(input));
  const { audit, run } = isSystemService(call.service)
    ? planBuiltInCall(call, input, request)
    : planApplicationCall(call, input, request);
  const routing = withoutUndefined({ node: call.node, timeoutMs: call.timeoutMs });
  const recordAudit = (result: string, output?: unknown): void => {
    if (audit === undefined) return;
    const change = { action: findAction(audit, input), subject: findSubject(audit, input, output, call.node), result };
    // Frequent and refused calls go to a separate part of the audit log, so that they cannot push out the entries of
    // administrators.
    const isNonAdministrative = isFrequentRequest(audit, input) || result === 'unauthorized';
    request.record(change, isNonAdministrative ? 'other' : 'administration');
  };
  if (call.isStream === true) {
    return liveItems(request.clock, (cancel) =>
      readItems(() => run({ ...routing, cancel, holdItems: request.holdItems }), request, recordAudit),
    );
  }
  try {
    // `request.options()` cancels the call when the client disconnects. An audited call does not get it, because the
    // change might still take effect, and the audit log must have its real result.
    const output = await run({ ...(audit === undefined && request.options()), ...routing });
    recordAudit('done', output);
    return codec.encode(output);
  } catch (error) {
    recordAudit(ClusterError.from(error, 'internal').code);
    throw error;
  }
}

function decodeInput(text: string): unknown {
  try {
    const bytes = base64ToBytes(text);
    return codec.createDecoder(inputHeapBytesMax).decode(bytes, 0, bytes.length);
  } catch (cause) {
    const message = 'input is not a value of the codec in Base64, or has too many parts';
    throw new ClusterError('invalid-value', message, { cause, ran: false });
  }
}

function planBuiltInCall(call: RelayedCall, input: unknown, request: ConsoleOperationRequest): CallPlan {
  const operation = request.operations.find(
    ({ wire }) => wire?.service.name === call.service && wire.name === call.method,
  );
  const wire = operation?.wire;
  if (operation === undefined || wire === undefined) throw needsKey(`${call.service}/${call.method}`.slice(0, 200));
  // An operation that carries messages, such as a publish, counts against the user's message quotas.
  if (isTraffic(operation)) request.countAsTraffic();
  const { node, caller } = request;
  const { audit } = operation;
  return {
    // If the caller relies on a permission for single names, such as `append` to one stream, the call is routine work
    // and not administration. It is then audited like a frequent call.
    audit: audit && findNamedPermission(operation, caller) ? { ...audit, isFrequent: true } : audit,
    run: (options) => {
      // `checkAccess` checks the permission. If the operation has no fixed permission, the check reads names from the
      // input, such as that of a stream, so those fields are validated first.
      operation.checkAccess(
        operation.right === undefined ? readPermissionFields(operation, input) : Object(input),
        caller,
      );
      checkKind(call, wire.method.kind === 'stream');
      // The node that handles the call needs the user's name. It charges the buffered items of a stream to that user,
      // and records in the device history who sent a device command.
      const optionsWithUser = { ...options, headers: { 'scalebus-user': caller.name } };
      const send = (value: unknown): Promise<unknown> => callWire(node.rpc, wire, value, optionsWithUser);
      const items = (value: unknown): AsyncIterable<unknown> => follow(node.rpc, wire, value, optionsWithUser);
      // An operation's own `relay` function restricts the input and output to what the caller may see.
      if (operation.relay !== undefined) return operation.relay(input, { ...request, call: send, items });
      return call.isStream === true ? items(input) : send(input);
    },
  };
}

/**
 * Validates the required and string fields of the input as the HTTP endpoint would, because a permission that depends
 * on the input reads names from it.
 */
function readPermissionFields({ input: shape }: Operation, input: unknown): object {
  const relevantFields = Object.entries(shape).filter(
    ([name, field]) =>
      field.traits.required === true || (formOf(field).kind === 'text' && readField(input, name) !== undefined),
  );
  return Object.fromEntries(
    relevantFields.map(([name, field]) => [name, read(field, readField(input, name), { path: [name] })]),
  );
}

function planApplicationCall(
  call: RelayedCall,
  input: unknown,
  { node, caller, countAsTraffic }: ConsoleOperationRequest,
): CallPlan {
  countAsTraffic();
  const { service, method } = call;
  return {
    // The client chooses the names, and a `{` in an audit action would start a placeholder for a field of the input.
    // The subject `at` stands for the node that was called.
    audit: { action: `services/${service}/${method}`.replaceAll('{', '('), subject: ['at'], isFrequent: true },
    run: ({ cancel, ...options }) => {
      const allowed = allowCall(node, caller, { service, method, input, options });
      return call.isStream === true && cancel !== undefined ? allowed.items(cancel) : allowed.once();
    },
  };
}

function checkKind({ method, isStream = false }: RelayedCall, isDeclaredAsStream: boolean): void {
  if (isStream === isDeclaredAsStream) return;
  throw new ClusterError('invalid-options', `${method} is ${isDeclaredAsStream ? 'a' : 'no'} stream`, { ran: false });
}

/**
 * Yields the encoded items of a stream. It fails when the caller's permissions change, because the stream was opened
 * with a filter that was derived from the old permissions.
 */
async function* readItems(
  open: () => unknown,
  { caller }: ConsoleOperationRequest,
  record: (result: string) => void,
): AsyncIterable<Uint8Array> {
  const { principal } = caller;
  let result = 'cancelled';
  try {
    const items = open();
    assert(isIterable(items), 'the relay of a stream gives items');
    for await (const item of items) {
      if (caller.principal !== principal || principal.revoked.cancelled || caller.token?.hasExpired() === true) {
        throw new ClusterError('unauthorized', 'the login or its permissions have changed: try again');
      }
      yield codec.encode(item);
    }
    result = 'done';
  } catch (error) {
    result = ClusterError.from(error, 'internal').code;
    throw error;
  } finally {
    record(result);
  }
}
