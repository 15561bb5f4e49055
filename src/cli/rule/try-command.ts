import { readFile } from 'node:fs/promises';
import { ClusterError, errorText, withoutCode } from '../../core/errors.js';
import { silentLogger } from '../../core/logger.js';
import { toJson } from '../../core/plain-json.js';
import { decodeTextFile } from '../../config/text-file.js';
import { textToBytes } from '../../core/text.js';
import { resourceFields } from '../../features/rules/rule-compiler.js';
import { faultsToError } from '../../features/rules/rule-fault.js';
import type { RuleActivity, TrialEvent } from '../../features/rules/rule-view.js';
import { findDurationMs } from '../../config/units.js';
import { readProductFiles } from '../../features/devices/products/product-files.js';
import { createLocalHost } from '../../features/rules/cluster/local-host.js';
import { runTrial, type TrialEnd } from '../../features/rules/trial/rule-trial.js';
import { readTrialEvent } from '../../features/rules/trial/trial-event.js';
import { CommandFailure, exitCodes } from '../exit-code.js';
import { textToValue } from '../guest-commands.js';
import { loadExtensions } from '../load-extensions.js';
import { readPairs } from '../read-pairs.js';
import type { Terminal } from '../terminal.js';
import { activityToLine, countersToText } from './rule-lines.js';

/** The flags of `scalebus rule try`. */
export interface TryFlags {
  readonly event?: readonly string[];
  readonly replay?: string;
  readonly wait?: string;
  readonly answer?: readonly string[];
  readonly load?: readonly string[];
  readonly product?: readonly string[];
  readonly json?: boolean;
}

/** Runs rule files on given events, without a cluster. It ends with exit code 1 if an event or an action failed. */
export async function tryRuleFiles(terminal: Terminal, files: readonly string[], flags: TryFlags): Promise<void> {
  const { event = [], answer = [], load = [], product = [], json = false, replay, wait } = flags;
  const toValue = (text: string | undefined): unknown => textToValue(text, (warning) => terminal.note(warning));
  const waitMs = wait === undefined ? 0 : findDurationMs(wait);
  if (waitMs === undefined) throw new ClusterError('invalid-options', '--wait needs a time such as 30s, 10m or 1d');
  const [{ steps, functions }, models] = [await loadExtensions(load), await readProductFiles(product)];
  const end = await runTrial({
    sources: await Promise.all(
      files.map(async (file) => ({ file, text: await readText(file), otherFields: resourceFields })),
    ),
    language: { steps, functions, findModel: (name) => models.find((model) => model.name === name) },
    host: createLocalHost({ clock: terminal.clock, logger: silentLogger }),
    events: [
      ...(replay === undefined ? [] : await readReplay(replay)),
      ...event.map((text) => readEventFlag(text, toValue)),
    ],
    answers: Object.fromEntries(
      Object.entries(readPairs(answer, 'answer')).map(([name, text]) => [name, toValue(text)]),
    ),
    nowMs: terminal.clock.wallMs(),
    waitMs,
    cancel: {
      get cancelled() {
        return terminal.signal.aborted;
      },
    },
    onActivity: (activity) => printActivity(terminal, activity, json),
  });
  terminal.signal.throwIfAborted();
  if (end.hasPlans && wait === undefined) {
    terminal.note('timers still run; --wait 10m lets time pass after the last event');
  }
  printEnd(terminal, end, json);
}

function printActivity(terminal: Terminal, activity: RuleActivity, json: boolean): void {
  if (json) terminal.line(toJson(activity));
  // The output of a step says that it is done.
  else if (activity.kind !== 'step' || activity.outcome !== 'done') terminal.line(activityToLine(activity));
}

function printEnd(terminal: Terminal, { faults, rules }: TrialEnd, json: boolean): void {
  if (faults.length > 0) throw faultsToError(faults);
  for (const rule of rules) {
    terminal.line(json ? toJson({ kind: 'rule', ...rule }) : `${rule.name}: ${countersToText(rule.counters)}`);
    if (rule.hint !== undefined && !json) terminal.line(`  hint: ${rule.hint}`);
  }
  if (rules.some(({ counters }) => counters['failed'] !== 0 || counters['actionsFailed'] !== 0)) {
    throw new CommandFailure(exitCodes.failed);
  }
}

/** The payload of an MQTT client is bytes, so it is bytes in a trial too. */
function readEventFlag(text: string, toValue: (text: string | undefined) => unknown): TrialEvent {
  const [, topic, rest] = /^([^\s{["]\S*)(?:\s+(.*))?$/s.exec(text.trim()) ?? [];
  if (topic === undefined) {
    throw new ClusterError('invalid-options', `--event needs a topic and a value, as in '/room/1 {"t":31}'`);
  }
  return readTrialEvent({ topic, value: /^\/?mqtt\//.test(topic) ? textToBytes(rest ?? '') : toValue(rest) });
}

async function readReplay(file: string): Promise<TrialEvent[]> {
  const text = await readText(file);
  if (text.trim() === '') throw new ClusterError('invalid-options', `${file} has no events`);
  return text.split(/\r\n?|\n/).flatMap((line, index) => {
    try {
      return line.trim() === '' ? [] : [readTrialEvent(JSON.parse(line.trim()))];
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

async function readText(file: string): Promise<string> {
  const bytes = await readFile(file).catch((cause: unknown) => {
    throw new ClusterError('invalid-options', `${file} cannot be read: ${errorText(cause)}`, { cause });
  });
  if (bytes.length > fileBytesMax) throw new ClusterError('invalid-options', `${file} has more than 256 MiB; split it`);
  const read = decodeTextFile(bytes);
  if (read.kind === 'text') return read.text;
  throw new ClusterError(
    'invalid-options',
    `${file}:${read.line}:${read.column}: expected ${read.expected}, found ${read.found}`,
  );
}
