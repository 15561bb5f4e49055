import pc from 'picocolors';
import { toJson } from '../../../base/plain-json.ts';
import { timeToText } from '../../../base/date-text.ts';
import type {
  DeviceCommandOutcome,
  DeviceInfo,
  DeviceLogEntry,
  DeviceStatus,
  DeviceValues,
  WantedValues,
} from '../api.ts';
import { findDisplayName, listOtherLabels } from '../api/display-name.ts';
import type { ProductModel } from '../api/product.ts';
import { escapeControls } from '../../../base/log-text.ts';

const colours = { online: pc.green, offline: pc.red, silent: pc.yellow, unknown: pc.dim };

/** Formats the status of a device as one line for the terminal. */
export function statusToLine(status: DeviceStatus & Partial<DeviceInfo>, width = 0): string {
  const { device, state, sinceMs, node, reason, via, edge, labels = {}, disabled, wanted, refused } = status;
  const details = Object.entries({
    since: sinceMs === undefined ? undefined : timeToText(sinceMs),
    on: node,
    via,
    behind: edge,
    reason,
    wanted: wanted?.state,
  });
  const displayName = findDisplayName(labels);
  const words = [
    ...(displayName === undefined ? [] : [`"${displayName}"`]),
    ...details.filter(([, value]) => value !== undefined).map((detail) => detail.join(' ')),
    ...listOtherLabels(labels).map((label) => label.join('=')),
    ...(disabled === true ? ['disabled'] : []),
    ...(refused === undefined ? [] : [`refused ${timeToText(refused.timeMs)}: ${refused.why}`]),
  ];
  return `${pc.cyan(escapeControls(device).padEnd(width))}  ${colours[state](state.padEnd(7))}  ${escapeControls(words.join('  '))}`.trimEnd();
}

/** Formats all details of a device for the terminal. */
export function infoToLines(
  info: DeviceInfo,
  { properties, timesMs }: DeviceValues,
  log: readonly DeviceLogEntry[],
): readonly string[] {
  const { registered, parent, settings = {}, secretNames = [], kept = [], wanted } = info;
  const lines = [
    `entry     ${registered ? 'in the directory' : 'none'}`,
    ...(parent === undefined ? [] : [`parent    ${parent}`]),
    ...Object.entries(settings).map(([name, value]) => `setting   ${name} = ${toJson(value)}`),
    ...secretNames.map((name) => `secret    ${name}`),
    ...Object.entries(properties).map(
      ([name, value]) => `value     ${name} = ${toJson(value)} at ${timeToText(timesMs[name] ?? 0)}`,
    ),
    ...Object.entries(wanted?.values ?? {}).map(([name, value]) => `wanted    ${name} = ${toJson(value)}`),
    ...(wanted?.why === undefined ? [] : [`refused   ${wanted.why}`]),
    ...kept.map(({ id, name, untilMs }) => `kept      ${name} as ${id} until ${timeToText(untilMs)}`),
    ...log.map(({ timeMs, node, kind, text }) => `log       ${timeToText(timeMs)} ${node} ${kind}: ${text}`),
  ];
  return [statusToLine(info), ...lines.map(escapeControls)];
}

/** Formats the desired values of one target. */
export function desiredValuesToLine({ target, values, options }: WantedValues): string {
  return escapeControls(`${target}  ${toJson(values)}${options === undefined ? '' : `  ${toJson(options)}`}`);
}

/** Formats the outcome of a command. */
export function outcomeToText(outcome: DeviceCommandOutcome): string {
  if (outcome.status === 'failed') return `${outcome.reason}: ${outcome.message}`;
  if (outcome.status === 'kept') return `kept as ${outcome.id}`;
  return outcome.status === 'sent' ? 'sent' : toJson(outcome.output ?? null);
}

/** One line of `product ls`. */
export function productToLine({
  name,
  title = '',
  properties = {},
  events = {},
  commands = {},
  settings,
}: ProductModel): string {
  const counts = Object.entries({ properties, events, commands, ...(settings && { settings }) }).map(
    ([part, models]) => `${part} ${Object.keys(models).length}`,
  );
  return escapeControls([name, ...counts, title].join('  ').trimEnd());
}
