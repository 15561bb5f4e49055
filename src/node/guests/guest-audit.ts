import type { CallContext } from '../../cluster/rpc/service-types.ts';
import type { AuditLog } from '../../host/audit-log.ts';
import { fieldToText, findAction, findSubject, isFrequentRequest } from '../../host/operations/audit-rule.ts';
import { auditedMethods } from './audited-methods.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Links } from '../../cluster/link/api.ts';
import type { GuestCall } from './guest-contract.ts';
import { findAddress } from '../../base/address.ts';

/**
 * Records in the audit log the changes that guests make. A guest is a program, such as the command line, that connects
 * to one node without joining the cluster. All its calls pass through that node, and console calls do not, so each
 * change is recorded once.
 */
export class GuestAudit {
  readonly #log: AuditLog;
  readonly #links: Links;

  constructor(log: AuditLog, links: Links) {
    this.#log = log;
    this.#links = links;
  }

  /** Runs a guest's call, and records it with its outcome if its method is audited. */
  async call(request: GuestCall, context: CallContext, run: () => Promise<unknown>): Promise<unknown> {
    if (request.service === 'scalebus.node' && request.method === 'reportChange') {
      return this.#recordReportedChange(request, context);
    }
    const recordOutcome = this.#prepareRecord(request, context);
    try {
      const output = await run();
      recordOutcome?.('done', output);
      return output;
    } catch (error) {
      recordOutcome?.(ClusterError.from(error, 'internal').code);
      throw error;
    }
  }

  stream(request: GuestCall, context: CallContext, open: () => AsyncIterable<unknown>): AsyncIterable<unknown> {
    const recordOutcome = this.#prepareRecord(request, context);
    return recordOutcome === undefined ? open() : withResult(open, recordOutcome);
  }

  /**
   * Returns a function that records the call's outcome, or `undefined` if the call changes nothing. The guest is looked
   * up now, because it may have disconnected when the call ends.
   */
  #prepareRecord(request: GuestCall, context: CallContext): ((result: string, output?: unknown) => void) | undefined {
    const rule = auditedMethods.get(`${request.service}/${request.method}`);
    if (rule === undefined) return undefined;
    const change = { ...this.#describeGuest(request, context), action: findAction(rule, request.input) };
    const kind = isFrequentRequest(rule, request.input) ? 'other' : 'administration';
    return (result, output) =>
      this.#log.record({ ...change, subject: findSubject(rule, request.input, output, request.node), result }, kind);
  }

  /**
   * Records a change that the command line made directly at the nodes that keep the registry (the voters), bypassing
   * its own node.
   */
  #recordReportedChange(request: GuestCall, context: CallContext): void {
    const read = (field: string): string => fieldToText(request.input, field);
    const change = { action: read('action'), subject: read('subject'), result: read('result') };
    this.#log.record({ ...this.#describeGuest(request, context), ...change }, 'administration');
  }

  /** The suffix `(guest)` distinguishes a name that the guest merely claims from the names of accounts. */
  #describeGuest({ user }: GuestCall, { caller }: CallContext): { readonly user: string; readonly from: string } {
    const address = this.#links.links().find(({ peer }) => peer.name === caller)?.peer.address ?? '';
    return {
      user: typeof user === 'string' ? `${user} (guest)` : caller,
      from: findAddress(address)?.host ?? (address || 'unknown'),
    };
  }
}

async function* withResult(
  open: () => AsyncIterable<unknown>,
  recordOutcome: (result: string) => void,
): AsyncIterable<unknown> {
  let result = 'cancelled';
  try {
    yield* open();
    result = 'done';
  } catch (error) {
    result = ClusterError.from(error, 'internal').code;
    throw error;
  } finally {
    recordOutcome(result);
  }
}
