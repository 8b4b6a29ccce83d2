import { KvError, kvErrors, Status } from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { deadlineError, errorText, publicError, RpcError } from './errors.ts';

function failure(status: number, details: string): RpcError {
  return new RpcError({ status: status as 14, details, endpoint: 'a:1', sent: true });
}

describe('publicError', () => {
  test('converts a failure with an etcd error message to a KvError, regardless of its status', () => {
    for (const [code, { message }] of Object.entries(kvErrors)) {
      expect(publicError(failure(Status.UNKNOWN, message))).toMatchObject({ name: 'KvError', code, message });
    }
  });

  test('keeps any other failure as an RpcError with its status', () => {
    const error = failure(Status.UNAVAILABLE, 'read ECONNRESET');
    expect(publicError(error)).toBe(error);
  });

  test('leaves errors other than RpcError unchanged', () => {
    const reason = new Error('aborted by the caller');
    expect(publicError(reason)).toBe(reason);
  });
});

describe('errorText', () => {
  test('errorText formats errors as etcd does', () => {
    expect(errorText(new KvError('compacted'))).toBe('etcdserver: mvcc: required revision has been compacted');
    expect(errorText(deadlineError({ endpoint: '', sent: false }))).toBe('context deadline exceeded');
    expect(errorText(failure(Status.INTERNAL, 'boom'))).toBe('rpc error: code = Internal desc = boom');
    expect(errorText(new Error('plain'))).toBe('plain');
  });
});
