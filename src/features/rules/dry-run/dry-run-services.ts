import type { Clock } from '../../../base/clock.ts';
import { commandTopic } from '../../devices/api/device-topic.ts';
import { Listeners, type Unlisten } from '../../../base/listeners.ts';
import { repeatLimitMap } from '../steps/repeat-limit.ts';
import { selectedValue } from '../steps/step-parts.ts';
import type { RuleServices, StepReport } from '../api/rule-services.ts';
import type { RuleStep, RuleSteps } from '../api.ts';

/** Records something that a rule would have sent. */
export type RecordOutput = (action: string, target: string, value: unknown) => void;

/**
 * Rule services that record effects instead of performing them. They read no secrets, and their shared maps start
 * empty.
 */
export interface DryRunServices extends RuleServices {
  watchSteps(watcher: (report: StepReport) => void): Unlisten;
  readMap(name: string, key: string): unknown;
}

/** Creates the services of one dry run. `answers` holds the simulated results of steps. */
export function createDryRunServices(
  clock: Clock,
  record: RecordOutput,
  answers: Readonly<Record<string, unknown>> = {},
): DryRunServices {
  const watchers = new Listeners<StepReport>();
  const entries = new Map<string, { readonly value: unknown; readonly until: number }>();
  const readMap = (name: string, key: string): unknown => {
    const entry = entries.get(`${name}\n${key}`);
    return entry !== undefined && clock.now() < entry.until ? entry.value : undefined;
  };
  let appendCount = 0;
  return {
    answers: new Map(Object.entries(answers)),
    onStep: (report) => watchers.tell(report),
    watchSteps: (watcher) => watchers.add(watcher),
    readMap,
    createId: () => 'trial',
    readSecret: async (source, name) => `{ ${source}: ${name} }`,
    invoke: async (service, method, input) => record('call', `${service}/${method}`, input),
    forward: async (bridge, { topic, value }) => record('bridge', `${bridge} ${topic}`, value),
    sendMail: async ({ to, subject, text }) => record('mail', to.join(', '), { subject, text }),
    command: async (device, name, input) => {
      record('command', commandTopic(device, name), input);
      return { status: 'sent' };
    },
    append: async (stream, { value }) => {
      record('stream', stream, value);
      return (appendCount += 1);
    },
    fetch: async ({ method, url, body, headers }) => {
      const isObject = headers['content-type'] === 'application/json' && typeof body === 'string';
      record('http', `${method} ${url}`, isObject ? JSON.parse(body) : body);
      return { status: 200, body: null };
    },
    map: (name) => ({
      get: async (key) => readMap(name, key),
      set: async (key, value, { ttlMs = Infinity } = {}) => {
        entries.set(`${name}\n${key}`, { value, until: clock.now() + ttlMs });
        // The map in which `notify` steps record their last message is internal, so it is not shown as an output.
        if (name !== repeatLimitMap) record('set', `${name} ${key}`, value);
      },
      delete: async (key) => {
        record('set', `${name} ${key}`, null);
        return entries.delete(`${name}\n${key}`);
      },
    }),
  };
}

/** Adapts a program's own steps for a dry run: filters still run, and actions are only recorded. */
export function withoutEffects(steps: RuleSteps, record: RecordOutput): RuleSteps {
  const replace = (name: string, step: RuleStep): RuleStep => ({
    default: step.default,
    read: (field) => step.read(field),
    compile: (_, context) => (message) => record(name, '(not run)', selectedValue(context, message)),
  });
  return Object.fromEntries(
    Object.entries(steps).map(([name, step]) => [name, step.role === 'filter' ? step : replace(name, step)]),
  );
}
