import { duration, fields } from '../../../config/kinds.ts';
import { ClusterError } from '../../../base/errors.ts';
import { type Command, defineNodeCommand } from '../../../host/commands/command.ts';
import { flag, pairs, repeated } from '../../../host/operations/inputs.ts';
import { pastFlags } from '../dry-run/past-operations.ts';
import { tryPastWire } from '../dry-run/past-wires.ts';
import type { tryRules } from './try-rules.ts';

/** Loads what rules may refer to: the user's modules with custom steps and functions, and the models of products. */
export type LoadLanguage = (
  modules: readonly string[],
  products: readonly string[],
) => Promise<Parameters<typeof tryRules>[2]>;

/** The flags that apply only with `--from`, which replays the stored history of devices on a node. */
const historyFlagNames = Object.keys(pastFlags);
/** The flags that apply only without `--from`, when the rules run locally on the given events. */
const localFlagNames = ['event', 'replay', 'wait', 'answer', 'device', 'load', 'product'];

/**
 * Creates `scalebus rule try`. It takes the same modules as `scalebus node`, so the command line supplies the function
 * that loads them.
 */
export function createTryCommand(loadLanguage: LoadLanguage): Command {
  return defineNodeCommand({
    usage: 'rule try <file...>',
    summary:
      'check rule files and run them on events or over the history; sends nothing, and needs a node only with --from',
    flags: fields({
      event: flag('--event <EVENT>', 'a topic, a space and a value; can be repeated', repeated),
      replay: flag('--replay <FILE>', 'events with their times, as "sub --record" writes them'),
      waitMs: flag(
        '--wait <TIME>',
        'time that passes after the last event, such as 10m',
        duration({ min: 0, bare: 'refused' }),
      ),
      answers: flag('--answer <STEP=VALUE>', 'result of a named step; can be repeated', pairs('answer')),
      device: flag(
        '--device <DEVICE>',
        'product/id, a space, and JSON with its labels, settings, wanted or latest; can be repeated',
        repeated,
      ),
      load: flag('--load <FILE>', 'JavaScript module with steps and functions; can be repeated', repeated),
      product: flag('--product <FILE>', 'product whose names the rules must use; can be repeated', repeated),
      from: flag('--from <TIME>', 'run over the history from this date, or a duration before now such as 30d'),
      ...pastFlags,
    }),
    run: async (runtime, input) => {
      const { from, file: files } = input;
      // Find a flag that the user has passed, but that belongs to the other mode.
      const misplaced = runtime.typed.find((one) =>
        (from === undefined ? historyFlagNames : localFlagNames).includes(one.flag),
      );
      if (misplaced !== undefined) {
        const why = from === undefined ? 'needs --from' : 'cannot be used with --from';
        throw new ClusterError('invalid-options', `--${misplaced.flag} ${why}`);
      }
      if (from === undefined) {
        return (await import('./try-rules.ts')).tryRules(runtime, input, await loadLanguage(input.load, input.product));
      }
      const [file, second] = files;
      if (file === undefined || second !== undefined) {
        throw new ClusterError('invalid-options', '--from takes one file');
      }
      const { runPast } = await import('./run-past.ts');
      return runtime.connect((connected) => runPast(connected, tryPastWire, { ...input, file, from }));
    },
  });
}
