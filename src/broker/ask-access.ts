import type { Logger } from '../core/logger.js';
import type { ConnectAttempt } from '../spi/device.js';
import type { BrokerAdmission, BrokerAuthenticate, BrokerAuthExchange, BrokerAuthStep } from './access.js';

/** Asks the hook of a program. Whatever it returns or throws, the result is an admission or a refusal. */
export async function askAccess(
  authenticate: BrokerAuthenticate,
  attempt: ConnectAttempt,
  logger: Logger,
): Promise<BrokerAdmission> {
  const answer = await ask(() => authenticate(attempt), attempt, logger);
  return isAdmission(answer) ? guard(answer, attempt, logger) : refuse(answer, attempt, logger);
}

/** Asks an exchange of enhanced authentication for its next step, in the same way. */
export async function askExchange(
  exchange: BrokerAuthExchange,
  data: Uint8Array | undefined,
  attempt: ConnectAttempt,
  logger: Logger,
): Promise<BrokerAuthStep> {
  const answer = await ask(() => exchange(data), attempt, logger);
  if (isContinuation(answer)) return answer;
  if (!isAdmission(answer)) return refuse(answer, attempt, logger);
  const last: unknown = Reflect.get(answer, 'data');
  return { ...guard(answer, attempt, logger), ...(last instanceof Uint8Array ? { data: last } : {}) };
}

/** The answer of a hook, or `failed`. */
async function ask(hook: () => unknown, { clientId, remote }: ConnectAttempt, logger: Logger): Promise<unknown> {
  try {
    return await hook();
  } catch (error) {
    logger.error('the authenticate hook failed', { clientId, remote, error });
    return failed;
  }
}

const failed = Symbol('failed');

function refuse(answer: unknown, { clientId, remote }: ConnectAttempt, logger: Logger): BrokerAdmission {
  if (answer !== failed) {
    logger.error('the authenticate hook returned neither an admission nor a refusal', { clientId, remote });
  }
  return { kind: 'refused', reason: 'unavailable' };
}

/** An error in a function of the program must not end the process, so it counts as a no. */
function guard(admission: BrokerAdmission, { clientId, remote }: ConnectAttempt, logger: Logger): BrokerAdmission {
  if (admission.kind === 'refused') return admission;
  const protect = (name: (typeof rights)[number]): object => {
    const decide = admission[name];
    if (decide === undefined) return {};
    const safe = (topic: string): boolean => {
      try {
        const answer: unknown = decide(topic);
        if (typeof answer === 'boolean') return answer;
        // A promise would count as a yes for every topic.
        logger.error('a function of an admission must return true or false at once', { name, clientId, remote });
      } catch (error) {
        logger.error('a function of an admission failed', { name, clientId, remote, error });
      }
      return false;
    };
    return { [name]: safe };
  };
  return { kind: 'admitted', ...protect('mayPublish'), ...protect('maySubscribe'), ...protect('mayRead') };
}

/** A hook in JavaScript can return anything, for example nothing for an unknown user. */
function isAdmission(answer: unknown): answer is BrokerAdmission {
  if (typeof answer !== 'object' || answer === null || !('kind' in answer)) return false;
  if (answer.kind === 'refused') return 'reason' in answer && refusals.has(answer.reason);
  return answer.kind === 'admitted' && rights.every((name) => isOptionalFunction(Reflect.get(answer, name)));
}

function isContinuation(answer: unknown): answer is BrokerAuthStep & { readonly kind: 'continue' } {
  if (typeof answer !== 'object' || answer === null || !('kind' in answer) || !('data' in answer)) return false;
  return answer.kind === 'continue' && answer.data instanceof Uint8Array;
}

const rights = ['mayPublish', 'maySubscribe', 'mayRead'] as const;
const refusals: ReadonlySet<unknown> = new Set(['bad-credentials', 'not-authorized', 'unavailable', 'banned']);

function isOptionalFunction(value: unknown): boolean {
  return value === undefined || typeof value === 'function';
}
