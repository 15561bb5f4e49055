import type { CallContext } from '../../cluster/rpc/service-types.js';
import { type AuditLog, commitToSubject } from '../../host/audit-log.js';
import { ClusterError, readField } from '../../core/errors.js';
import type { Links } from '../../cluster/link/api.js';
import type { GuestCall } from './guest-contract.js';
import { findAddress } from '../../core/address.js';
import { toJson } from '../../core/plain-json.js';

/** A change that the command line has made at the voters, and so not through its node. */
export interface ReportedChange {
  readonly action: string;
  readonly subject: string;
  readonly result: string;
}

/** The built-in methods that change something: the action as the console names it, and the fields of the input that say what is changed. */
export const auditedMethods: ReadonlyMap<string, readonly [action: string, ...fields: string[]]> = new Map([
  ['scalebus.alarms/acknowledge', ['alarms/acknowledge', 'rule', 'key']],
  ['scalebus.alarms/clear', ['alarms/clear', 'rule', 'key']],
  ['scalebus.bridges/pause', ['bridges/pause']],
  ['scalebus.bridges/replay', ['bridges/replay']],
  ['scalebus.bridges/resume', ['bridges/resume']],
  ['scalebus.devices/command', ['devices/command', 'device', 'name']],
  ['scalebus.devices/commandAll', ['devices/command-all', 'filter', 'name']],
  ['scalebus.devices/kick', ['devices/kick', 'device']],
  ['scalebus.devices/put', ['devices/put', 'device']],
  ['scalebus.devices/remove', ['devices/remove', 'device']],
  ['scalebus.mqtt-deny/allow', ['clients/allow', 'by', 'value']],
  ['scalebus.mqtt-deny/deny', ['clients/deny', 'by', 'value']],
  ['scalebus.mqtt/endSession', ['clients/end-session']],
  ['scalebus.mqtt/kick', ['clients/kick']],
  ['scalebus.mqtt/removeRetained', ['retained/remove']],
  ['scalebus.objects/call', ['objects/{type}/{method}', 'key']],
  ['scalebus.operations/addVoter', ['registry/voters/add']],
  ['scalebus.operations/beginBackup', ['backup', 'node']],
  ['scalebus.operations/drain', ['drain', 'node']],
  ['scalebus.operations/removeVoter', ['registry/voters/remove']],
  ['scalebus.operations/sendLoad', ['bench', 'kind', 'node', 'to']],
  ['scalebus.resources/apply', ['resources/apply']],
  ['scalebus.resources/delete', ['resources/delete']],
  ['scalebus.resources/rollback', ['resources/rollback', 'filter']],
  ['scalebus.rules/pause', ['rules/pause', 'name', 'paused']],
  ['scalebus.stream-access/append', ['streams/{stream}/append', 'topic']],
  ['scalebus.stream-access/define', ['streams/{stream}/define']],
  ['scalebus.stream-access/remove', ['streams/{stream}/remove']],
  ['scalebus.stream-access/reset', ['streams/{stream}/reset', 'consumer']],
]);

/** Programs and imports call these by the thousand. */
const frequentMethods: ReadonlySet<string> = new Set(['put', 'append', 'call', 'command']);

/** Records the changes that guests make. All their calls pass the node that they are connected to, and those of consoles do not, so each is recorded once. */
export class GuestAudit {
  readonly #log: AuditLog;
  readonly #links: Links;

  constructor(log: AuditLog, links: Links) {
    this.#log = log;
    this.#links = links;
  }

  async call(asked: GuestCall, context: CallContext, run: () => Promise<unknown>): Promise<unknown> {
    if (asked.service === 'scalebus.node' && asked.method === 'reportChange') return this.#report(asked, context);
    const end = this.#begin(asked, context);
    try {
      const answer = await run();
      end?.('done', asked.service === 'scalebus.resources' ? commitToSubject(answer) : undefined);
      return answer;
    } catch (error) {
      end?.(ClusterError.from(error, 'internal').code);
      throw error;
    }
  }

  stream(asked: GuestCall, context: CallContext, open: () => AsyncIterable<unknown>): AsyncIterable<unknown> {
    const end = this.#begin(asked, context);
    return end === undefined ? open() : withResult(open, end);
  }

  /** `undefined` if the call changes nothing. The guest is looked up now, because it may be gone at the end. */
  #begin(asked: GuestCall, context: CallContext): ((result: string, subject?: string) => void) | undefined {
    const audited = auditedMethods.get(`${asked.service}/${asked.method}`);
    if (audited === undefined) return undefined;
    const [pattern, ...fields] = audited;
    const guest = this.#describeGuest(asked, context);
    const action = pattern.replaceAll(/\{(\w+)\}/g, (_all, field: string) => fieldToText(asked, field));
    const names = fields.length === 0 ? [asked.input].flat() : fields.map((field) => fieldToText(asked, field));
    const kind = frequentMethods.has(asked.method) ? 'other' : 'administration';
    return (result, subject = names.filter((name) => typeof name === 'string').join(' ')) =>
      this.#log.record({ ...guest, action, subject, result }, kind);
  }

  #report(asked: GuestCall, context: CallContext): void {
    const read = (field: keyof ReportedChange): string => fieldToText(asked, field);
    const change = { action: read('action'), subject: read('subject'), result: read('result') };
    this.#log.record({ ...this.#describeGuest(asked, context), ...change }, 'administration');
  }

  /** The mark keeps a name that the guest has only claimed apart from the names of accounts. */
  #describeGuest({ user }: GuestCall, { caller }: CallContext): { readonly user: string; readonly from: string } {
    const address = this.#links.links().find(({ peer }) => peer.name === caller)?.peer.address ?? '';
    return {
      user: typeof user === 'string' ? `${user} (guest)` : caller,
      from: findAddress(address)?.host ?? (address || 'unknown'),
    };
  }
}

function fieldToText({ input, node }: GuestCall, field: string): string {
  const value = field === 'node' ? node : readField(input, field);
  if (field === 'paused') return value === true ? 'paused' : 'resumed';
  if (value === undefined) return '';
  return typeof value === 'string' ? value : toJson(value);
}

async function* withResult(open: () => AsyncIterable<unknown>, end: (result: string) => void): AsyncIterable<unknown> {
  let result = 'cancelled';
  try {
    yield* open();
    result = 'done';
  } catch (error) {
    result = ClusterError.from(error, 'internal').code;
    throw error;
  } finally {
    end(result);
  }
}
