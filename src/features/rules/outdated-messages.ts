/**
 * After an outage, an edge sends the reports that have waited there, and marks those that newer ones follow with
 * `outdatedHeader`. Each rule decides what that means for it, and sets or removes the header before its steps run. The
 * `command` step skips a message that has it, and the events that the rule publishes pass it on to other rules.
 */
import { readField } from '../../base/errors.ts';
import { toJson } from '../../base/plain-json.ts';
import { hasFields } from '../../base/value-paths.ts';
import { allOutdated, findReceivedMs, outdatedHeader } from '../../cluster/access/system-names.ts';
import type { RuleMessage } from './api.ts';
import { reportEnd } from './attributes/attribute-names.ts';
import type { RulePlan } from './machine/rule-plan.ts';

export function isOutdated({ headers }: RuleMessage): boolean {
  return headers[outdatedHeader] !== undefined;
}

/** Returns a message that is outdated as a whole, or not at all. */
export function withOutdated<Message extends RuleMessage>(message: Message, outdated: boolean): Message {
  if (!outdated && !isOutdated(message)) return message;
  const { [outdatedHeader]: _before, ...headers } = message.headers;
  return { ...message, headers: outdated ? { ...headers, [outdatedHeader]: allOutdated } : headers };
}

/**
 * Decides for a stateless rule. A report is outdated if one newer report has all of its properties that the rule reads,
 * because the rule can evaluate only such a report in its place. The header then stays as it is, because the next rule
 * of a chain may read others.
 */
export function resolveOutdated<Message extends RuleMessage>(event: Message, plan: RulePlan): Message {
  const replaced = event.headers[outdatedHeader];
  if (replaced === undefined || replaced === allOutdated) return event;
  const present = listReportProperties(event.value);
  const read = present.filter((name) => plan.usedProperties.has(name));
  // If the rule reads none of them, each must be replaced by some report, unless an earlier rule has decided already.
  const [names, lists] =
    read.length === 0 && isAnnouncedReport(event) ? [present, [replaced]] : [read, replaced.split('],[')];
  const isReplaced = replaced !== '[]' && lists.some((list) => names.every((name) => list.includes(toJson(name))));
  return isReplaced ? event : withOutdated(event, false);
}

/**
 * Decides for an output of a stateful rule that is not held. Nothing tells whether its commands are still due, so they
 * are sent, unless their cause is an old device event and no alarm.
 */
export function resolveUnheld<Message extends RuleMessage>(output: Message): Message {
  if (!isOutdated(output)) return output;
  const isOldEvent = findReceivedMs(output) !== undefined && !isAnnouncedReport(output);
  return withOutdated(output, isOldEvent && output.variables?.['alarm'] === undefined);
}

/** True for an outdated report that comes directly from an edge, which has thereby announced a newer one. */
export function isAnnouncedReport(event: RuleMessage): boolean {
  return isOutdated(event) && event.topic.endsWith(reportEnd) && findReceivedMs(event) !== undefined;
}

/**
 * The top-level actions that run for an output. While its key catches up with a backlog, an output is split in two:
 * `commands` waits and then runs the actions that can cause a command, and `others` does everything else immediately.
 */
export type OutputPart = 'all' | 'commands' | 'others';

export function partOf(message: RuleMessage & { readonly part?: OutputPart }): OutputPart {
  return message.part ?? 'all';
}

function listReportProperties(report: unknown): readonly string[] {
  const properties = readField(report, 'properties');
  return hasFields(properties) ? Object.keys(properties) : [];
}
