import pc from 'picocolors';
import { timeToText } from '../../../base/date-text.ts';
import { toJson } from '../../../base/plain-json.ts';
import { addsToReason, findReasonText, findValueText, namesAcknowledger } from '../api/alarm-value.ts';
import type { Alarm, AlarmDelivery, Mute, ReceiverInfo } from '../api/rule-state.ts';
import { escapeControls } from '../../../base/log-text.ts';

/** Formats an alarm for the terminal, with one further line per delivery. */
export function alarmToLine(alarm: Alarm, displayName?: string): string {
  const { rule, key, severity, active, seen, by, raisedMs, escalation, muted } = alarm;
  // `seen` means that a user has acknowledged the alarm.
  const cleared = namesAcknowledger(alarm) ? 'cleared, seen' : 'cleared';
  const state = active ? (seen ? 'seen' : pc.red('unseen')) : cleared;
  const who = by === undefined ? '' : ` by ${escapeControls(by)}`;
  const since = `since ${timeToText(raisedMs)}`;
  const notes = [
    alarm.edge && `at edge ${alarm.edge}`,
    escalation && `escalation ${escalation}`,
    active && muted && `muted until ${timeToText(muted.untilMs)}`,
  ];
  const subject = displayName === undefined ? key : `${key} "${displayName}"`;
  const head = [`${pc.cyan(rule)} ${escapeControls(subject)}`, severity, state + who];
  const line = [...head, ...notes.filter(Boolean), since, toCause(alarm)].join('  ');
  return [line, ...(alarm.deliveries ?? []).map((one) => `  ${deliveryToText(one)}`)].join('\n');
}

function toCause(alarm: Alarm): string {
  // The value is shown only if it adds information to the alarm's reason.
  const value = addsToReason(alarm) && (findValueText(alarm.value) ?? toJson(alarm.value)).slice(0, 200);
  return escapeControls([findReasonText(alarm), value].filter(Boolean).join('  '));
}

function deliveryToText({ receiver, step, state, change, sentMs, failures, error }: AlarmDelivery): string {
  const who = [receiver && `receiver ${receiver}`, step && `step ${step}`].filter(Boolean).join(', ');
  const sent = sentMs === undefined ? 'not told yet' : `told ${timeToText(sentMs)}`;
  const pendingText = { sent: '', waiting: `"${change}" waits`, failed: pc.red(`"${change}" was refused`) }[state];
  const failed = error && `failures: ${failures}, last error: ${escapeControls(error)}`;
  return `${who}: ${[sent, pendingText, failed].filter(Boolean).join('; ')}`;
}

/** Formats a receiver for the terminal. */
export function receiverToLine({ name, type, state, waiting, failures, error }: ReceiverInfo): string {
  const failed = error && `failures: ${failures}, last error: ${escapeControls(error)}`;
  const parts = [pc.cyan(name), type, state === 'ready' ? state : pc.red(state), `waiting: ${waiting}`, failed];
  return parts.filter(Boolean).join('  ');
}

/** Formats a mute, which suppresses the notifications of matching alarms for a time, for the terminal. */
export function muteToLine(mute: Mute): string {
  const { id, fromMs, untilMs, by, note } = mute;
  const names = (['tenant', 'rule', 'device', 'product', 'label'] as const).filter((name) => mute[name] !== undefined);
  const target = names.map((name) => `${name} ${mute[name]}`).join(', ');
  const parts = [target, `from ${timeToText(fromMs)} until ${timeToText(untilMs)}`, by && `by ${by}`, note];
  return `${pc.cyan(id)}  ${escapeControls(parts.filter(Boolean).join('  '))}`;
}
