import { readFile } from 'node:fs/promises';
import { findYamlWarnings } from '../../../config/yaml-warnings.ts';
import { ClusterError, errorText, withoutCode } from '../../../base/errors.ts';
import { silentLogger } from '../../../base/logger.ts';
import { parseJson } from '../../../base/parse-json.ts';
import { decodeTextFile } from '../../../config/text-file.ts';
import { textToBytes } from '../../../base/text.ts';
import { resourceFields } from '../rule-compiler.ts';
import { combineRuleFileErrors } from '../rule-file-error.ts';
import type { RuleActivity, DryRunEvent } from '../rule-view.ts';
import { createLocalHost } from '../cluster/local-host.ts';
import { runDryRun, type DryRunOutcome } from '../dry-run/rule-dry-run.ts';
import { readDryRunDevices } from '../dry-run/dry-run-devices.ts';
import { readDryRunEvent } from '../dry-run/dry-run-event.ts';
import { CommandFailure, exitCodes } from '../../../host/commands/exit-code.ts';
import type { CommandRuntime } from '../../../host/commands/command.ts';
import { activityToLine, countersToText } from './rule-lines.ts';

/** The arguments of `scalebus rule try`. */
export interface DryRunInput {
  readonly file: readonly string[];
  readonly event: readonly string[];
  readonly device: readonly string[];
  readonly replay?: string;
  readonly waitMs?: number;
  /** Simulated results of named steps, by step name. */
  readonly answers: Readonly<Record<string, string>>;
}

/**
 * Runs rule files on given events, without a cluster. Exits with code 1 if an event or an action failed, or if every
 * event of a rule is missing a field that it needs.
 */
export async function tryRules(
  runtime: CommandRuntime,
  input: DryRunInput,
  language: Parameters<typeof runDryRun>[0]['language'],
): Promise<void> {
  const { terminal, toValue } = runtime;
  const { file: files, event, replay, waitMs, answers } = input;
  const sources = await Promise.all(
    files.map(async (file) => ({ file, text: await readText(file), otherFields: resourceFields })),
  );
  for (const warning of sources.flatMap(findYamlWarnings)) terminal.note(warning);
  const outcome = await runDryRun({
    sources,
    language,
    host: createLocalHost({ clock: terminal.clock, logger: silentLogger }),
    events: [
      ...(replay === undefined ? [] : await readReplay(replay)),
      ...event.map((text) => readEventFlag(text, toValue)),
    ],
    answers: Object.fromEntries(Object.entries(answers).map(([name, text]) => [name, toValue(text)])),
    devices: readDryRunDevices(Object.fromEntries(input.device.map((text) => readDeviceFlag(text, toValue)))),
    nowMs: terminal.clock.wallMs(),
    waitMs: waitMs ?? 0,
    cancel: {
      get cancelled() {
        return terminal.signal.aborted;
      },
    },
    onActivity: (activity) => printActivity(runtime, activity),
    warn: (warning) => terminal.note(`warning: ${warning}`),
  });
  terminal.signal.throwIfAborted();
  if (outcome.hasPendingTimers && waitMs === undefined) {
    terminal.note('timers still run; --wait 10m lets time pass after the last event');
  }
  printOutcome(runtime, outcome);
}

function printActivity({ print }: CommandRuntime, activity: RuleActivity): void {
  // Print no line for a successful step, because its output already shows that.
  print(activity, activity.kind === 'step' && activity.outcome === 'done' ? [] : activityToLine(activity));
}

function printOutcome(
  { print, terminal }: CommandRuntime,
  { faults, rules, rulesMissingFields: rulesMissingField }: DryRunOutcome,
): void {
  if (faults.length > 0) throw combineRuleFileErrors(faults);
  for (const rule of rules) {
    const hints = rule.hint === undefined ? [] : [`  hint: ${rule.hint}`];
    print({ kind: 'rule', ...rule }, [`${rule.name}: ${countersToText(rule.counters)}`, ...hints]);
  }
  // `rulesMissingField` names the rules for which every event was missing a field.
  for (const name of rulesMissingField) {
    terminal.note(
      `every event is missing a field that rule ${name} needs; check the names, or add an event that has the fields`,
    );
  }
  if (
    rulesMissingField.length > 0 ||
    rules.some(({ counters }) => counters['failed'] !== 0 || counters['actionsFailed'] !== 0)
  ) {
    throw new CommandFailure(exitCodes.failed);
  }
}

/** Parses `--event`. The payload of an MQTT client is bytes, so it is bytes in a dry run too. */
function readEventFlag(text: string, toValue: (text: string | undefined) => unknown): DryRunEvent {
  const [, topic, valueText] = /^([^\s{["]\S*)(?:\s+(.*))?$/s.exec(text.trim()) ?? [];
  if (topic === undefined) {
    throw new ClusterError('invalid-options', `--event needs a topic and a value, as in '/room/1 {"t":31}'`);
  }
  return readDryRunEvent({
    topic,
    value: /^\/?mqtt\//.test(topic) ? textToBytes(valueText ?? '') : toValue(valueText),
  });
}

function readDeviceFlag(text: string, toValue: (text: string) => unknown): readonly [string, unknown] {
  const [, name, json] = /^([^{]+?)\s+(\{.*)$/s.exec(text.trim()) ?? [];
  if (name !== undefined && json !== undefined) return [name, toValue(json)];
  throw new ClusterError(
    'invalid-options',
    `--device needs a name and JSON, as in 'boiler/b1 {"settings":{"limit":90}}'`,
  );
}

async function readReplay(file: string): Promise<DryRunEvent[]> {
  const text = await readText(file);
  if (text.trim() === '') throw new ClusterError('invalid-options', `${file} has no events`);
  return text.split(/\r\n?|\n/).flatMap((line, index) => {
    try {
      return line.trim() === '' ? [] : [readDryRunEvent(parseJson(line.trim()))];
    } catch (cause) {
      const why = withoutCode(errorText(cause));
      throw new ClusterError(
        'invalid-options',
        `${file}:${index + 1}: expected one JSON object in each line, with atMs, topic and value: ${why}`,
        { cause },
      );
    }
  });
}

const fileBytesMax = 256 * 2 ** 20;

/** Reads a text file that the user has named. Throws `invalid-options`. */
export async function readText(file: string): Promise<string> {
  const bytes = await readFile(file).catch((cause: unknown) => {
    throw new ClusterError('invalid-options', `${file} cannot be read: ${errorText(cause)}`, { cause });
  });
  if (bytes.length > fileBytesMax) throw new ClusterError('invalid-options', `${file} has more than 256 MiB; split it`);
  const decoded = decodeTextFile(bytes);
  if (decoded.kind === 'text') return decoded.text;
  throw new ClusterError(
    'invalid-options',
    `${file}:${decoded.line}:${decoded.column}: expected ${decoded.expected}, found ${decoded.found}`,
  );
}
