/**
 * Formats alarm changes as the title and the text of a notification, such as a mail or a chat message. One message can
 * carry many alarms, so they are grouped into sections, and only counted where the size limit requires it.
 */
import { findAlarmDevice } from '../../../cluster/access/alarm-device.ts';
import { timeToText } from '../../../base/date-text.ts';
import { readField } from '../../../base/errors.ts';
import { escapeControls } from '../../../base/log-text.ts';
import { toJson } from '../../../base/plain-json.ts';
import { utf8Length } from '../../../base/text.ts';
import { addsToReason, findReasonText, findValueText, namesAcknowledger } from '../api/alarm-value.ts';
import type { Alarm } from '../api/rule-state.ts';
import { rankOf } from './machine/alarm-rank.ts';

/** An alarm with the display name and the site of its device. */
export type NamedAlarm = Alarm & {
  readonly displayName?: string | undefined;
  readonly site?: string | undefined;
  /** Number of earlier alarms of the same key that this one replaced before their end was sent. */
  readonly earlierCount?: number | undefined;
};

/** Alarms of one rule that have the same change and, if active, the same severity. */
interface Section {
  readonly head: string;
  readonly alarms: NamedAlarm[];
}

const changeLabels: Readonly<Record<Alarm['change'], string>> = {
  raised: 'raised',
  repeated: 'still active',
  escalated: 'escalated',
  severity: 'active with a new severity',
  seen: 'acknowledged',
  cleared: 'cleared',
};

/**
 * Candidate limits on the number of alarms that each section lists by name. The first limit with which the message fits
 * is used.
 */
const namedCounts = [Infinity, 300, 100, 50, 20, 10, 5, 2, 1, 0];
const valueLengthMax = 120;
const gatewaysMax = 3;

/** Returns a one-line summary of the alarms, such as for the subject of a mail. */
export function alarmsToTitle(alarms: readonly NamedAlarm[]): string {
  const single = findSingle(alarms);
  if (single !== undefined) return `${truncateUtf8(single.lead, 200)} - ${toChange(single.alarm)}`;
  return truncateUtf8(
    toSections(alarms)
      .map((section) => toHead(section))
      .join('; '),
    200,
  );
}

/**
 * Formats the alarms as a message of at most `bytesMax` bytes, most urgent first. Alarms that do not fit are only
 * counted.
 */
export function alarmsToText(alarms: readonly NamedAlarm[], bytesMax: number): string {
  const single = findSingle(alarms);
  if (single !== undefined) {
    const { lead, alarm } = single;
    return truncateUtf8(`${lead}\n${toChange(alarm)}: ${withDetails(idOf(alarm), alarm)}`, bytesMax);
  }
  const sections = toSections(alarms);
  let text = '';
  for (const count of namedCounts) {
    text = sections.flatMap((section) => toLines(section, count)).join('\n');
    if (utf8Length(text) <= bytesMax) break;
  }
  return truncateUtf8(text, bytesMax);
}

/** Truncates a string to at most `bytesMax` bytes of UTF-8, with an ellipsis if it was cut. */
export function truncateUtf8(text: string, bytesMax: number): string {
  if (utf8Length(text) <= bytesMax) return text;
  let [prefix, bytes] = ['', utf8Length('…')];
  for (const character of text) {
    bytes += utf8Length(character);
    if (bytes > bytesMax) break;
    prefix += character;
  }
  return `${prefix}…`;
}

/**
 * If there is exactly one alarm and it has a reason, returns it with a lead line of device and reason. A phone shows
 * only the beginning of a message.
 */
function findSingle([alarm, other]: readonly NamedAlarm[]):
  | { readonly alarm: NamedAlarm; readonly lead: string }
  | undefined {
  if (alarm?.reason === undefined || other !== undefined) return undefined;
  return {
    alarm,
    lead: escapeControls(withReason(truncateUtf8(alarm.displayName ?? idOf(alarm), valueLengthMax), alarm)),
  };
}

function toChange({ rule, change, active, severity }: Alarm): string {
  return `${rule} ${changeLabels[change]}${active ? ` (${severity})` : ''}`;
}

function toSections(alarms: readonly NamedAlarm[]): readonly Section[] {
  const sections = new Map<string, Section>();
  const gateways = new Set(alarms.flatMap((alarm) => findLostGateway(alarm) ?? []));
  // An offline gateway is the root cause, so it comes first, and is named even if the message only counts its children.
  const priorityOf = ({ device, key }: Alarm): number => (gateways.has(device ?? key) ? 0 : 1);
  for (const alarm of alarms.toSorted(
    (left, right) => rankOf(left) - rankOf(right) || priorityOf(left) - priorityOf(right),
  )) {
    const head = toChange(alarm);
    const section = sections.get(head) ?? { head, alarms: [] };
    sections.set(head, section);
    section.alarms.push(alarm);
  }
  return [...sections.values()];
}

function toHead({ head, alarms }: Section): string {
  const [first] = alarms;
  if (first !== undefined && alarms.length === 1) return `${head}: ${nameOf(first)}`;
  const counts = new Map<string, number>();
  for (const gateway of alarms.flatMap((alarm) => findLostGateway(alarm) ?? [])) {
    counts.set(gateway, (counts.get(gateway) ?? 0) + 1);
  }
  const behind = [...counts]
    .toSorted(([, left], [, right]) => right - left)
    .slice(0, gatewaysMax)
    .map(([gateway, count]) => `${count} behind gateway ${escapeControls(gateway)}`);
  return [`${head}: ${alarms.length} alarms`, ...behind].join(', ');
}

/** Returns the gateway whose loss took the device of an alarm offline. */
function findLostGateway({ value }: Alarm): string | undefined {
  const via = readField(value, 'via');
  return readField(value, 'reason') === 'parent-offline' && typeof via === 'string' ? via : undefined;
}

function toLines(section: Section, count: number): readonly string[] {
  const { alarms } = section;
  const named = alarms.slice(0, count).map((alarm) => `- ${withDetails(withReason(nameOf(alarm), alarm), alarm)}`);
  const more = named.length > 0 && named.length < alarms.length ? [`- and ${alarms.length - named.length} more`] : [];
  return [toHead(section), ...named, ...more];
}

function withReason(name: string, alarm: NamedAlarm): string {
  const where = [name, truncateUtf8(alarm.site ?? '', valueLengthMax)].filter(Boolean).join(', ');
  return [where, findReasonText(alarm)].filter(Boolean).join(': ');
}

/**
 * Appends the details of an alarm to `lead`. Control characters are escaped, because a device chooses its values and
 * must not be able to start a new line.
 */
function withDetails(lead: string, alarm: NamedAlarm): string {
  const { raisedMs, value, active, severity, by, note, earlierCount = 0 } = alarm;
  const earlier = earlierCount === 1 ? '1 earlier alarm that has' : `${earlierCount} earlier alarms that have`;
  const isShown = value !== null && addsToReason(alarm);
  const shown = isShown && truncateUtf8(findValueText(value) ?? toJson(findReported(value)), valueLengthMax);
  const action = alarm.change !== 'seen' && namesAcknowledger(alarm) ? 'acknowledged ' : '';
  const raised = `raised ${timeToText(raisedMs)}`;
  return escapeControls(
    [
      lead,
      shown,
      alarm.edge !== undefined && `at edge ${alarm.edge}`,
      raised,
      earlierCount > 0 && `after ${earlier} cleared`,
      !active && `was ${severity}`,
      by && `${action}by ${by}`,
      note,
    ]
      .filter(Boolean)
      .join(', '),
  );
}

function nameOf(alarm: NamedAlarm): string {
  const { displayName } = alarm;
  return escapeControls(
    displayName === undefined ? idOf(alarm) : `${truncateUtf8(displayName, valueLengthMax)} (${idOf(alarm)})`,
  );
}

function idOf({ value, device, key }: Alarm): string {
  return findAlarmDevice(value, device) ?? key;
}

/** Returns only the `properties` of a report, because its other fields repeat the device and the time. */
function findReported(value: unknown): unknown {
  return typeof value === 'object' && value !== null && 'properties' in value ? value.properties : value;
}
