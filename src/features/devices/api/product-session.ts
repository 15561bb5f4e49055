/** The forms of `devices.connect` and `devices.respond` that take a contract. */
import type { TypedSchema } from '../../../cluster/bus/schema.ts';
import type {
  ChildSessionOptions,
  DeviceContext,
  DeviceEventOptions,
  DeviceHandlers,
  DeviceReportOptions,
  DeviceRequestOptions,
  DeviceResponder,
  DeviceRespondOptions,
  DeviceSession,
  DeviceSessionOptions,
} from './device-session.ts';
import type {
  CommandsOf,
  GivenValues,
  MemberHandlers,
  MembersOf,
  OutputOf,
  ProductDescription,
  ProductMembers,
  PropertyValues,
  ValueArguments,
  Writable,
} from './product-contract.ts';

/** The methods of `node.devices` for programs that talk to devices themselves. */
export interface ProductSessions {
  /**
   * Opens the session of a device whose connection this program has accepted. The device is then online, and any other
   * connection of it in the cluster is closed. Rejects with `unauthorized` if the directory refuses the device, with
   * `unavailable` or `overloaded` if it should try again later, and with `stopped`.
   */
  connect(product: string, id: string, options?: DeviceSessionOptions): Promise<DeviceSession>;
  /**
   * Opens the session of a device, with the types of its product's contract.
   *
   * @example
   * await using session = await node.devices.connect(charger, id, {
   *   commands: { limit: ({ amperes }) => socket.call('SetChargingProfile', { amperes }) },
   * });
   * await session.report({ energyWh: 1200 });
   */
  connect<Contract extends ProductDescription>(
    product: Contract,
    id: string,
    options?: WithCommands<DeviceSessionOptions, NoInfer<Contract>>,
  ): Promise<ProductSession<Contract>>;
  /**
   * Responds to the requests of a product's devices, whichever node and transport they use. Each request reaches one of
   * the nodes that have a handler for it.
   */
  respond(product: string, handlers: DeviceHandlers, options?: DeviceRespondOptions): DeviceResponder;
  /** Responds to the requests of a contract. A device gets only the fields that the schema of the output keeps. */
  respond<Contract extends ProductDescription>(
    product: Contract,
    handlers: MemberHandlers<MembersOf<NoInfer<Contract>>['requests'], DeviceContext>,
    options?: DeviceRespondOptions,
  ): DeviceResponder;
}

type WithCommands<Options, Contract extends ProductDescription> = Omit<Options, 'commands'> & {
  /**
   * Carry out the commands to the device. The result is the device's reply, and an error is its refusal. A command without
   * a handler fails as `invalid`. Desired values arrive as the command `write`.
   */
  readonly commands?: MemberHandlers<CommandsOf<MembersOf<Contract>>, DeviceContext>;
};

/** The declared requests of a product, and the built-in one for the desired values. */
type RequestsOf<Members extends ProductMembers> = Members['requests'] & {
  readonly wanted: {
    readonly output: TypedSchema<
      unknown,
      { readonly version: number; readonly values: PropertyValues<Writable<Members['properties']>> }
    >;
  };
};

/** A `DeviceSession` with the types of a contract, as in `ProductSession<typeof charger>`. */
export interface ProductSession<
  Contract extends ProductDescription,
  Members extends ProductMembers = MembersOf<Contract>,
> extends Omit<DeviceSession, 'report' | 'event' | 'request' | 'connect'> {
  /** Publishes the values of properties; see `DeviceSession.report`. */
  report(
    properties: GivenValues<Members['properties'], null | undefined>,
    options?: DeviceReportOptions,
  ): Promise<void>;
  /** Like `report`, for an event. */
  event<Name extends keyof Members['events'] & string>(
    name: Name,
    ...rest: ValueArguments<Members['events'][Name], 'data', DeviceEventOptions>
  ): Promise<void>;
  /** See `DeviceSession.request`. Also rejects with `invalid-value` if the response does not fit the contract. */
  request<Name extends keyof RequestsOf<Members> & string>(
    name: Name,
    ...rest: ValueArguments<RequestsOf<Members>[Name], 'input', DeviceRequestOptions>
  ): Promise<OutputOf<RequestsOf<Members>[Name]>>;
  /** Opens the session of a child, which is a device behind this one. It ends with this session at the latest. */
  connect(product: string, id: string, options?: ChildSessionOptions): Promise<DeviceSession>;
  /** Opens the session of a child, with the types of its product's contract. */
  connect<Child extends ProductDescription>(
    product: Child,
    id: string,
    options?: WithCommands<ChildSessionOptions, NoInfer<Child>>,
  ): Promise<ProductSession<Child>>;
}
