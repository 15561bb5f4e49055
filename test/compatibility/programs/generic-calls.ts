/** Helpers that work with any contract. No entry exports the input type of a method, so a program derives it. */
import {
  call,
  type ClusterNode,
  type ContractMethods,
  defineService,
  type MethodDefinition,
  type MethodKind,
  type ServiceClient,
  type ServiceContract,
  type ServiceHandlers,
} from 'scalebus';

type Input<Method> = Method extends MethodDefinition<MethodKind, infer In, unknown> ? In : never;

/** Has its own type for the input. */
export function askAll<Methods extends ContractMethods, Name extends keyof Methods & string>(
  { rpc }: ClusterNode,
  contract: ServiceContract<Methods>,
  name: Name,
  input: Input<Methods[Name]>,
): Promise<unknown> {
  return rpc.callAll(contract, name, input);
}

/** Takes the types from `callAll`. */
export function forward<Methods extends ContractMethods, Name extends keyof Methods & string>(
  node: ClusterNode,
  ...args: Parameters<typeof node.rpc.callAll<Methods, Name>>
): Promise<unknown> {
  return node.rpc.callAll(...args);
}

/** Knows the name of the method, but not its types. */
export async function serve<In, Out>(
  { rpc }: ClusterNode,
  contract: ServiceContract<{ get: MethodDefinition<'call', In, Out> }>,
  get: (input: In) => Out,
  input: In,
): Promise<Out> {
  rpc.register(contract, { get });
  await rpc.callAll(contract, 'get', input);
  return rpc.client(contract).get(input);
}

/** Makes the contract itself. */
export async function define<In, Out>({ rpc }: ClusterNode, get: (input: In) => Out, input: In): Promise<Out> {
  const contract = defineService('store', { version: '1.0.0', methods: { get: call<In, Out>() } });
  rpc.register(contract, { get });
  await rpc.callAll(contract, 'get', input);
  return rpc.client(contract).get(input);
}

/** Passes handlers and clients on. */
export function offer<Methods extends ContractMethods>(
  { rpc }: ClusterNode,
  contract: ServiceContract<Methods>,
  handlers: ServiceHandlers<Methods>,
): ServiceClient<Methods> {
  rpc.register(contract, handlers);
  return rpc.client(contract);
}
