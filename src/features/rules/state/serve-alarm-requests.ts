import { scopedHeader } from '../../../cluster/access/system-names.ts';
import type { BusEvent, BusSubscription } from '../../../cluster/bus/api.ts';
import { toOwnName } from '../../../base/tenant-names.ts';
import { segmentToText } from '../../../base/topic.ts';
import type { RuleRunnerDeps } from '../runner-options.ts';
import { attributeToAccount, readAlarmRequest, toCheckedRequest } from './alarm-requests.ts';
import type { KeyedRule } from './keyed-rule.ts';

/**
 * Serves bus requests to acknowledge or clear an alarm of the rule `name`, and routes each to the node that owns the
 * alarm. `findKeyed` returns the running version of the rule. A request with `scopedHeader` comes from a caller who is
 * restricted to some devices, and is first checked against the current alarm.
 */
export function serveAlarmRequests(
  name: string,
  { bus, host }: RuleRunnerDeps,
  findKeyed: () => KeyedRule | undefined,
): BusSubscription {
  const respond = ({ topic, captures, value, headers }: BusEvent): unknown => {
    const parsed = readAlarmRequest(name, segmentToText(captures['key'] ?? ''), value);
    // If alarm changes are recorded in the history, `by` must name the authenticated account.
    const request = host?.history?.isOn === true ? attributeToAccount(parsed, headers) : parsed;
    const [action, keyed] = [topic.endsWith('/clear') ? 'clear' : 'acknowledge', findKeyed()] as const;
    if (headers[scopedHeader] === undefined) return keyed?.request(action, request);
    return keyed?.describe(request.key).then((info) => keyed.request(action, toCheckedRequest(request, info?.alarm)));
  };
  const patterns = ['acknowledge', 'clear'].map((action) => `/alarm/${toOwnName(name)}/{key}/${action}`);
  return bus.respond(patterns, respond, {
    id: `rule ${name} alarms`,
    group: { name: `alarm/${name}`, strategy: 'local-first' },
  });
}
