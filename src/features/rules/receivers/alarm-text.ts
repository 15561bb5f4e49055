import { findValueDevice } from '../../../cluster/access/alarm-device.js';
import { timeToText } from '../../../core/date-text.js';
import { readField } from '../../../core/errors.js';
import { escapeControls } from '../../../core/log-text.js';
import { toJson } from '../../../core/plain-json.js';
import { utf8Length } from '../../../core/text.js';
import { findValueText } from '../api/alarm-value.js';
import { type Alarm, alarmSeverities } from '../api/rule-state.js';

/** An alarm with the display name of its device. */
export type NamedAlarm = Alarm & { readonly displayName?: string | undefined };

/** The alarms of one rule with the same news. */
interface Section {
  readonly head: string;
  readonly alarms: NamedAlarm[];
}

const news: Readonly<Record<Alarm['change'], string>> = {
  raised: 'raised',
  repeated: 'still active',
  escalated: 'escalated',
  severity: 'active with a new severity',
  seen: 'acknowledged',
  cleared: 'cleared',
};

/** How many alarms each section names, from which the first that fits is taken. */
const namedCounts = [Infinity, 300, 100, 50, 20, 10, 5, 2, 1, 0];
const valueLengthMax = 120;
const gatewaysMax = 3;

/** One line about all these alarms, for the subject of a mail. */
export function alarmsToTitle(alarms: readonly NamedAlarm[]): string {
  return cutText(
    toSections(alarms)
      .map((section) => toHead(section))
      .join('; '),
    200,
  );
}

/** The text about these alarms, the most urgent first. If it would be too long, it counts the alarms that it cannot name. */
export function alarmsToText(alarms: readonly NamedAlarm[], bytesMax: number): string {
  const sections = toSections(alarms);
  let text = '';
  for (const count of namedCounts) {
    text = sections.flatMap((section) => toLines(section, count)).join('\n');
    if (utf8Length(text) <= bytesMax) break;
  }
  return cutText(text, bytesMax);
}

/** A text of at most this many bytes of UTF-8. */
export function cutText(text: string, bytesMax: number): string {
  if (utf8Length(text) <= bytesMax) return text;
  let [kept, bytes] = ['', utf8Length('…')];
  for (const character of text) {
    bytes += utf8Length(character);
    if (bytes > bytesMax) break;
    kept += character;
  }
  return `${kept}…`;
}

function toSections(alarms: readonly NamedAlarm[]): readonly Section[] {
  const sections = new Map<string, Section>();
  const gateways = new Set(alarms.flatMap((alarm) => findLostGateway(alarm) ?? []));
  // A gateway is the cause, so it comes first, and is named also in a text that only counts its children.
  const placeOf = ({ device, key }: Alarm): number => (gateways.has(device ?? key) ? 0 : 1);
  for (const alarm of alarms.toSorted(
    (left, right) => rankOf(left) - rankOf(right) || placeOf(left) - placeOf(right),
  )) {
    const head = `${alarm.rule} ${news[alarm.change]}${alarm.active ? ` (${alarm.severity})` : ''}`;
    const section = sections.get(head) ?? { head, alarms: [] };
    sections.set(head, section);
    section.alarms.push(alarm);
  }
  return [...sections.values()];
}

function rankOf({ active, severity }: Alarm): number {
  return active ? alarmSeverities.indexOf(severity) : alarmSeverities.length;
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

/** The gateway with which the device of an alarm has gone offline. */
function findLostGateway({ value }: Alarm): string | undefined {
  const via = readField(value, 'via');
  return readField(value, 'reason') === 'parent-offline' && typeof via === 'string' ? via : undefined;
}

function toLines(section: Section, count: number): readonly string[] {
  const { alarms } = section;
  const named = alarms.slice(0, count).map((alarm) => `- ${toLine(alarm)}`);
  const more = named.length > 0 && named.length < alarms.length ? [`- and ${alarms.length - named.length} more`] : [];
  return [toHead(section), ...named, ...more];
}

/** A device chooses its values, so they must not begin a line of their own. */
function toLine(alarm: NamedAlarm): string {
  const { raisedMs, value, by, note } = alarm;
  const shown =
    value === null ? undefined : cutText(findValueText(value) ?? toJson(findReported(value)), valueLengthMax);
  const parts = [nameOf(alarm), shown, `raised ${timeToText(raisedMs)}`, by && `by ${by}`, note];
  return escapeControls(parts.filter(Boolean).join(', '));
}

function nameOf({ value, device, key, displayName }: NamedAlarm): string {
  const name = findValueDevice(value) ?? device ?? key;
  return escapeControls(displayName === undefined ? name : `${cutText(displayName, valueLengthMax)} (${name})`);
}

/** The other fields of a report only repeat the device and the time. */
function findReported(value: unknown): unknown {
  return typeof value === 'object' && value !== null && 'properties' in value ? value.properties : value;
}
