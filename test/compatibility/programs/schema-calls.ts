/** Since 0.2.0 a caller gives what the schema of a method takes, which can differ from what the handler gets. */
import {
  call,
  type ClusterNode,
  type ContractMethods,
  defineService,
  type MethodDefinition,
  type MethodKind,
  type ServiceContract,
} from 'scalebus';
import { pipe, string, transform } from 'valibot';

type Input<Method> =
  Method extends MethodDefinition<MethodKind, infer In, unknown>
    ? Required<Method> extends { readonly given: { readonly input: infer Sent } }
      ? Sent
      : In
    : never;

/** Has its own type for that input. */
export function askAll<Methods extends ContractMethods, Name extends keyof Methods & string>(
  { rpc }: ClusterNode,
  contract: ServiceContract<Methods>,
  name: Name,
  input: Input<Methods[Name]>,
): Promise<unknown> {
  return rpc.callAll(contract, name, input);
}

/** The input of a known method is still checked. */
export async function askKnown({ rpc }: ClusterNode): Promise<void> {
  const input = pipe(string(), transform(Number));
  const contract = defineService('dimmer', { version: '1.0.0', methods: { set: call({ input }) } });
  await rpc.callAll(contract, 'set', '5');
  // @ts-expect-error The schema takes only a text.
  await rpc.callAll(contract, 'set', 5);
}
