import type { ContractMethods, ServiceContract } from '../cluster/rpc/contract.js';
import type { MethodInput, MethodOutput } from '../cluster/rpc/rpc-manager.js';
import type { GuestWork } from './guest-commands.js';

/** A command's connection. With `node`, only that node is called. */
type Asking = Pick<GuestWork, 'guest' | 'timeoutMs'> & { readonly node?: string };

/** Calls a built-in service through a guest, with the types of its contract. */
export interface GuestClient<Methods extends ContractMethods> {
  readonly ask: <Name extends keyof Methods & string>(
    work: Asking,
    method: Name,
    input: MethodInput<Methods[Name]>,
  ) => Promise<MethodOutput<Methods[Name]>>;
  /** Reads a method with many items. It has no deadline. */
  readonly follow: <Name extends keyof Methods & string>(
    work: Asking,
    method: Name,
    input: MethodInput<Methods[Name]>,
  ) => AsyncIterable<MethodOutput<Methods[Name]>>;
}

/** Names the node to call, or `undefined` for any. It throws if the cluster lacks the service. */
type ChooseNode = (guest: GuestWork['guest']) => string | undefined | Promise<string | undefined>;

/** A guest calls by name. This is the one place where the command line trusts a node to answer by the contract. */
export function createGuestClient<Methods extends ContractMethods>(
  contract: ServiceContract<Methods>,
  choose?: ChooseNode,
): GuestClient<Methods>;
export function createGuestClient({ name }: { readonly name: string }, choose?: ChooseNode): object {
  const locate = async (work: Asking): Promise<{ readonly node?: string }> => {
    const node = work.node ?? (await choose?.(work.guest));
    return node === undefined ? {} : { node };
  };
  return {
    ask: async (work: Asking, method: string, input: unknown) =>
      work.guest.invoke(name, method, input, { timeoutMs: work.timeoutMs, ...(await locate(work)) }),
    async *follow(work: Asking, method: string, input: unknown) {
      yield* work.guest.invokeStream(name, method, input, await locate(work));
    },
  };
}
