/**
 * Exports of earlier releases that are kept for compatibility: former names and client internals.
 */

export type {
  /** @deprecated Use `QueuePosition`. */ QueuePosition as Place,
  /** @deprecated Use `ResponseWithHeader`. */ ResponseWithHeader as Answer,
} from '@quorate/client';
export {
  /** @deprecated Internal to the client. */ type Attempt,
  /** @deprecated Internal to the client. */ type BidiCall,
  /** @deprecated Internal to the client. */ type BidiStream,
  /** @deprecated Internal to the client. */ type Caller,
  /** @deprecated Internal to the client. */ type Channel,
  /** @deprecated Internal to the client. */ ConflictQueues as Turns,
  /** @deprecated Internal to the client. */ type Contender,
  /** @deprecated Internal to the client. */ callNames,
  /** @deprecated Internal to the client. */ deadlineError,
  /** @deprecated Internal to the client. */ deadlineText,
  /** @deprecated Internal to the client. */ deleteRequest,
  /** @deprecated Internal to the client. */ type Endpoint,
  /** @deprecated Internal to the client. */ endOfPrefix,
  /** @deprecated Internal to the client. */ errorText,
  /** @deprecated Internal to the client. */ failedCall,
  /** @deprecated Internal to the client. */ Mailbox,
  /** @deprecated Internal to the client. */ type OpenChannel,
  /** @deprecated Internal to the client. */ type OptionTable,
  /** @deprecated Internal to the client. */ parseEndpoint,
  /** @deprecated Internal to the client. */ parseOptions as checkNames,
  /** @deprecated Internal to the client. */ putRequest,
  /** @deprecated Internal to the client. */ type RpcFailure,
  /** @deprecated Internal to the client. */ rangeRequest,
  /** @deprecated Internal to the client. */ type Security,
  /** @deprecated Internal to the client. */ SharedLeases,
  /** @deprecated Internal to the client. */ stubsOf,
  /** @deprecated Internal to the client. */ systemClock,
  /** @deprecated Internal to the client. */ systemRandom,
  /** @deprecated Internal to the client. */ toBuffer,
  /** @deprecated Internal to the client. */ Watches,
  /** @deprecated Internal to the client. */ Watches as WatchHub,
} from '@quorate/client/internal';
export {
  /** @deprecated Use `EventType`. */ EventEventType,
} from '@quorate/proto';
