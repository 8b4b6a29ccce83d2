/**
 * Names that earlier versions of `quorate/client` exported, kept for programs that use them: those
 * with a new name, and inner parts of the client.
 */

export type {
  /** @deprecated Use `QueuePosition`. */ QueuePosition as Place,
  /** @deprecated Use `ResponseWithHeader`. */ ResponseWithHeader as Answer,
} from '@quorate/client';
export {
  /** @deprecated An inner part of the client. */ type Attempt,
  /** @deprecated An inner part of the client. */ type BidiCall,
  /** @deprecated An inner part of the client. */ type BidiStream,
  /** @deprecated An inner part of the client. */ type Caller,
  /** @deprecated An inner part of the client. */ type Channel,
  /** @deprecated An inner part of the client. */ type Contender,
  /** @deprecated An inner part of the client. */ callNames,
  /** @deprecated An inner part of the client. */ checkNames,
  /** @deprecated An inner part of the client. */ deadlineError,
  /** @deprecated An inner part of the client. */ deadlineText,
  /** @deprecated An inner part of the client. */ deleteRequest,
  /** @deprecated An inner part of the client. */ type Endpoint,
  /** @deprecated An inner part of the client. */ endOfPrefix,
  /** @deprecated An inner part of the client. */ errorText,
  /** @deprecated An inner part of the client. */ failedCall,
  /** @deprecated An inner part of the client. */ Mailbox,
  /** @deprecated An inner part of the client. */ type OpenChannel,
  /** @deprecated An inner part of the client. */ type OptionTable,
  /** @deprecated An inner part of the client. */ parseEndpoint,
  /** @deprecated An inner part of the client. */ putRequest,
  /** @deprecated An inner part of the client. */ type RpcFailure,
  /** @deprecated An inner part of the client. */ rangeRequest,
  /** @deprecated An inner part of the client. */ type Security,
  /** @deprecated An inner part of the client. */ SharedLeases,
  /** @deprecated An inner part of the client. */ stubsOf,
  /** @deprecated An inner part of the client. */ systemClock,
  /** @deprecated An inner part of the client. */ systemRandom,
  /** @deprecated An inner part of the client. */ Turns,
  /** @deprecated An inner part of the client. */ toBuffer,
  /** @deprecated An inner part of the client. */ Watches,
  /** @deprecated An inner part of the client. */ Watches as WatchHub,
} from '@quorate/client/internal';
export {
  /** @deprecated Use `EventType`. */ EventEventType,
} from '@quorate/proto';
