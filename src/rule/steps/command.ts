import { commandTopic } from '../../core/device-topic.js';
import { ClusterError } from '../../core/errors.js';
import type { BusEvent } from '../../spi/bus.js';
import type { RuleContext, RuleMessage, RuleNode, RuleStep, RuleValue } from '../../spi/rule.js';
import { countHop, idHeader } from '../rule-hops.js';
import { readTimeout } from './step-parts.js';

/** `command`: sends a command to a device and hands on its answer. */
export const command: RuleStep<CommandSettings> = {
  read: (field): CommandSettings => {
    const fields = field.fields('a command: a map with product, device and name', fieldNames);
    return {
      product: fields.required('product').text("the device's product, which may hold {expressions}"),
      device: fields.required('device').text("the device's id, such as '{device}'"),
      name: fields.required('name').text('the name of the command'),
      input: fields.optional('input')?.value(),
      timeoutMs: readTimeout(fields),
      answerTo: fields.optional('answerTo')?.topic('a topic, such as /answer/{device}'),
    };
  },
  compile: (settings, context) => new CommandNode(context, settings),
};

/** Which device gets which command. */
export interface CommandSettings {
  readonly product: RuleValue<string>;
  readonly device: RuleValue<string>;
  readonly name: RuleValue<string>;
  readonly input: RuleValue | undefined;
  readonly timeoutMs: number;
  /** The topic for the device's answer, or for the reason why there is none. */
  readonly answerTo: RuleValue<string> | undefined;
}

const fieldNames = ['product', 'device', 'name', 'input', 'timeoutMs', 'answerTo'];

class CommandNode implements RuleNode {
  readonly kind = 'command';
  readonly #context: RuleContext;
  readonly #settings: CommandSettings;

  constructor(context: RuleContext, settings: CommandSettings) {
    this.#context = context;
    this.#settings = settings;
  }

  async handle(message: RuleMessage, output: (message: RuleMessage) => void): Promise<void> {
    const { bus, clock, counters, cancel } = this.#context;
    const { timeoutMs } = this.#settings;
    const device = { product: this.#settings.product(message), id: this.#settings.device(message) };
    const name = this.#settings.name(message);
    const input = this.#settings.input?.(message);
    const begin = clock.now();
    const about = (): object => ({
      product: device.product,
      device: device.id,
      command: name,
      tookMs: clock.now() - begin,
    });
    counters.commands += 1;
    let answer: BusEvent;
    try {
      const topic = commandTopic(device, name);
      const headers = { ...message.headers, ...(message.id === undefined ? {} : { [idHeader]: message.id }) };
      answer = await bus.request(topic, input, { timeoutMs, cancel, headers });
    } catch (error) {
      const { code, message: why } = ClusterError.from(error, 'internal');
      this.#publishAnswer(message, { ...about(), ok: false, code, error: why });
      throw error;
    }
    counters.answered += 1;
    this.#publishAnswer(message, { ...about(), ok: true, output: answer.value });
    output({ ...message, value: answer.value });
  }

  #publishAnswer(message: RuleMessage, value: object): void {
    const { answerTo } = this.#settings;
    if (answerTo === undefined) return;
    const topic = answerTo(message);
    this.#context.bus.publish(topic, value, { headers: countHop(message, topic) });
  }
}
