import { duration, fields } from '../../../config/kinds.js';
import { type Command, defineLocalCommand } from '../../../host/commands/command.js';
import { flag, json, pairs, repeated } from '../../../host/operations/inputs.js';
import type { tryRules } from './try-rules.js';

/** Loads the modules of the user and the models of products. */
export type LoadLanguage = (
  modules: readonly string[],
  products: readonly string[],
) => Promise<Parameters<typeof tryRules>[2]>;

/** `scalebus rule try`. Its modules are those of `scalebus node`, so the command line says how they are loaded. */
export function createTryCommand(loadLanguage: LoadLanguage): Command {
  return defineLocalCommand({
    usage: 'rule try <file...>',
    summary: 'check rule files and run them on events; needs no node and sends nothing',
    flags: fields({
      event: flag('--event <EVENT>', 'a topic, a space and a value; can be repeated', repeated),
      replay: flag('--replay <FILE>', 'events with their times, as "sub --record" writes them'),
      waitMs: flag(
        '--wait <TIME>',
        'time that passes after the last event, such as 10m',
        duration({ least: 0, bare: 'refused' }),
      ),
      answers: flag('--answer <STEP=VALUE>', 'result of a named step; can be repeated', pairs('answer')),
      device: flag(
        '--device <DEVICE>',
        'product/id, a space, and JSON with its labels, settings, wanted or latest; can be repeated',
        repeated,
      ),
      load: flag('--load <FILE>', 'JavaScript module with steps and functions; can be repeated', repeated),
      product: flag('--product <FILE>', 'product whose names the rules must use; can be repeated', repeated),
      json,
    }),
    run: async (work, input) =>
      (await import('./try-rules.js')).tryRules(work, input, await loadLanguage(input.load, input.product)),
  });
}
