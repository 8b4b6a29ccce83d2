/**
 * Certificate layouts for tests: those that common tools generate, and those that must be rejected.
 * Each has its own CAs, so one CA file can hold the anchors of all layouts.
 */
import { generateKeyPairSync, type KeyPairKeyObjectResult, X509Certificate } from 'node:crypto';
import {
  type CertificateRequest,
  type DistinguishedName,
  keyId,
  writeCertificate,
  writeRevocationList,
} from '../certificate.ts';
import { DerTag, der, integer, oid, sequence } from '../der.ts';
import { ExtensionId, UsageId } from '../x509.ts';

/** Whether a certificate is accepted from a client, and from a server. */
export interface Verdicts {
  readonly client: boolean;
  readonly server: boolean;
}

export interface CertificateLayout {
  readonly name: string;
  /** The verifier's CA file. */
  readonly ca: string;
  /** The certificate file and key that the other side presents. */
  readonly cert: string;
  readonly key: string;
  readonly etcd: Verdicts;
  /** Differs from `etcd` only as docs/differences.md describes. */
  readonly quorate: Verdicts;
}

export interface TestCertificate {
  readonly name: DistinguishedName;
  readonly keys: KeyPairKeyObjectResult;
  readonly pem: string;
  readonly key: string;
}

type Options = Partial<CertificateRequest> & { readonly keys?: KeyPairKeyObjectResult };

const dayMs = 86_400_000;
const accepted = { client: true, server: true };
const rejected = { client: false, server: false };
const clientOnly = { client: true, server: false };
const serverOnly = { client: false, server: true };
let issuedCount = 0;

/** Issues a certificate for loopback, which is self-signed if there is no `issuer`. */
export function issueLeaf(issuer: TestCertificate | undefined, options: Options = {}): TestCertificate {
  const { keys = generateKeyPairSync('ec', { namedCurve: 'P-256' }), extensions } = options;
  const name = options.subject ?? { commonName: `certificate ${++issuedCount}` };
  const signer = issuer ?? { name, keys };
  const pem = writeCertificate({
    subject: name,
    publicKey: keys.publicKey,
    issuer: { name: signer.name, key: signer.keys.privateKey },
    notBefore: new Date(Date.now() - dayMs),
    notAfter: new Date(Date.now() + dayMs),
    hosts: ['localhost', '127.0.0.1'],
    ...options,
    extensions: { [ExtensionId.authorityKeyId]: sequence(der(0x80, keyId(signer.keys.publicKey))), ...extensions },
  });
  return { name, keys, pem, key: keys.privateKey.export({ type: 'pkcs8', format: 'pem' }).toString() };
}

/** Issues an intermediate CA, or a root if there is no `issuer`. */
export function issueCa(issuer?: TestCertificate, options: Options = {}): TestCertificate {
  return issueLeaf(issuer, { isCa: true, hosts: [], ...options });
}

/** Returns the layouts, and a revocation list in DER format that applies to all of them. */
export function certificateLayouts(): { layouts: CertificateLayout[]; crl: Buffer } {
  const [issuing, revokedCa] = [issueCa(issueCa()), issueCa(issueCa())];
  const [revoked, below] = [issueLeaf(issuing), issueCa(revokedCa)];
  const root = issueCa();
  const [revokedIntermediate, pinned] = [issueCa(root), issueLeaf(issueCa())];
  const serials = [revoked, revokedCa, revokedIntermediate, pinned].map(
    ({ pem }) => new X509Certificate(pem).serialNumber,
  );
  const issuer = { name: issuing.name, key: issuing.keys.privateKey };
  return {
    crl: writeRevocationList({ issuer, serials, thisUpdate: new Date() }, 'der'),
    layouts: [
      ...toolLayouts(),
      ...anchorLayouts(),
      ...renewalLayouts(),
      ...constraintLayouts(),
      ...pinnedLayouts(),
      ...unsupportedLayouts(),
      // Clients have no revocation list.
      layout('a revoked certificate', [issuing], [revoked], serverOnly),
      layout('a revoked pinned certificate', [pinned], [pinned], serverOnly),
      layout('a revoked intermediate', [root], [issueLeaf(revokedIntermediate), revokedIntermediate], serverOnly),
      layout('a revoked anchor in the chain', [revokedCa], [issueLeaf(below), below, revokedCa], serverOnly),
    ],
  };
}

/** Models each tool's usual key types, extensions and file contents. */
function toolLayouts(): CertificateLayout[] {
  const [caKeys, keys] = [rsaKeys(), rsaKeys()];
  const withoutKeyId = { [ExtensionId.subjectKeyId]: undefined };
  const kubeadm = issueCa(undefined, { keys: caKeys, hosts: ['etcd-ca'], extensions: keyUsage(0x02, 0xa4) });
  const cfsslRoot = issueCa(undefined, { extensions: pathLength(2) });
  const cfssl = issueCa(cfsslRoot, { extensions: { ...pathLength(0), ...extendedUsage('server', 'client') } });
  const cfsslAlone = issueCa(issueCa(), { extensions: { ...pathLength(0), ...extendedUsage('server', 'client') } });
  const managerRoot = issueCa(undefined, { extensions: keyUsage(0x02, 0xa4) });
  const manager = issueCa(managerRoot, { keys: caKeys, extensions: keyUsage(0x02, 0xa4) });
  const managerLeaf = issueLeaf(manager, { keys, subject: {}, extensions: withoutKeyId });
  const vault = issueCa(issueCa(), { keys: caKeys });
  const vaultLeaf = issueLeaf(vault, { keys, extensions: keyUsage(0x03, 0xa8) });
  return [
    layout('kubeadm', [kubeadm], [issueLeaf(kubeadm, { keys, extensions: withoutKeyId })], accepted),
    layout('cfssl: a bundle of intermediate and root', [cfssl, cfsslRoot], [issueLeaf(cfssl)], accepted),
    layout('cfssl: only the intermediate', [cfsslAlone], [issueLeaf(cfsslAlone, { keys })], accepted),
    layout('cert-manager: the root, with a chain in tls.crt', [managerRoot], [managerLeaf, manager], accepted),
    layout('Vault: issuing_ca', [vault], [vaultLeaf], accepted),
    layout('Vault: issuing_ca, with ca_chain in the certificate file', [vault], [vaultLeaf, vault], accepted),
  ];
}

function anchorLayouts(): CertificateLayout[] {
  const root = issueCa();
  const [issuing, sibling] = [issueCa(root), issueCa(root)];
  const below = issueCa(issuing);
  const impostor = issueCa(root, { subject: issuing.name });
  const forged = issueLeaf(impostor, { extensions: { [ExtensionId.authorityKeyId]: undefined } });
  const leaf = issueLeaf(issuing);
  const expiredRoot = issueCa(undefined, expired());
  const outliving = issueCa(expiredRoot);
  const old = issueCa(root, expired());
  const renewed = issueCa(root, { subject: old.name, keys: old.keys });
  const selfSigned = issueLeaf(undefined);
  return [
    layout('an intermediate, with the whole chain sent', [issuing], [leaf, issuing, root], accepted),
    layout('a CA below the intermediate', [issuing], [issueLeaf(below), below], accepted),
    layout('an intermediate next to its expired root', [outliving, expiredRoot], [issueLeaf(outliving)], accepted),
    layout('an intermediate next to its expired version', [old, renewed], [issueLeaf(renewed)], accepted),
    layout('a self-signed certificate in the CA file', [selfSigned], [selfSigned], accepted),
    layout('a sibling CA', [issuing], [issueLeaf(sibling), sibling, root], rejected),
    layout('the root above the intermediate', [issuing], [issueLeaf(root), root], rejected),
    layout("a CA with the intermediate's name", [issuing], [forged, impostor, root], rejected),
    layout('an unrelated certificate, followed by the anchor', [issuing], [issueLeaf(sibling), issuing], rejected),
    layout('a certificate signed by a leaf', [issuing], [issueLeaf(leaf), leaf], rejected),
    layout('an expired certificate', [issuing], [issueLeaf(issuing, expired())], rejected),
    layout('a server certificate', [issuing], [issueLeaf(issuing, { usages: ['server'] })], serverOnly),
    layout('a client certificate', [issuing], [issueLeaf(issuing, { usages: ['client'] })], clientOnly),
  ];
}

/** The CA file holds a version of an intermediate CA that is not valid now. */
function renewalLayouts(): CertificateLayout[] {
  const periods = { expired: expired(), future: { notBefore: new Date(Date.now() + dayMs / 2) } };
  return Object.entries(periods).flatMap(([kind, period]) => {
    const [root, otherRoot] = [issueCa(), issueCa()];
    const invalid = issueCa(root, period);
    const renew = (issuer: TestCertificate): TestCertificate =>
      issueCa(issuer, { subject: invalid.name, keys: invalid.keys });
    const [file, leaf, name] = [[invalid, root], issueLeaf(invalid), `a root and its ${kind} intermediate`];
    return [
      layout(`${name}, with a valid version sent`, file, [leaf, renew(root)], accepted),
      layout(`${name}, with that version sent`, file, [leaf, invalid], rejected),
      layout(`${name}, with no version sent`, file, [leaf], rejected),
      layout(`${name}, with another root's version sent`, file, [leaf, renew(otherRoot), otherRoot], rejected),
    ];
  });
}

/** The restrictions in an intermediate CA still apply when it is the trust anchor. */
function constraintLayouts(): CertificateLayout[] {
  const under = (name: string, options: Options, verdicts: Verdicts): CertificateLayout => {
    const anchor = issueCa(issueCa(), options);
    return layout(name, [anchor], [issueLeaf(anchor), anchor], verdicts);
  };
  const permitted = sequence(der(0xa0, sequence(der(0x82, Buffer.from('example.invalid')))));
  const last = issueCa(issueCa(), { extensions: pathLength(0) });
  const tooDeep = issueCa(last);
  const netscapeCa = {
    [ExtensionId.basicConstraints]: undefined,
    [ExtensionId.keyUsage]: undefined,
    [ExtensionId.netscapeType]: der(DerTag.bitString, Buffer.from([0x02, 0x04])),
  };
  return [
    under('an expired intermediate', expired(), rejected),
    under('an intermediate that is not valid yet', { notBefore: new Date(Date.now() + dayMs / 2) }, rejected),
    under('an intermediate for servers', { extensions: extendedUsage('server') }, serverOnly),
    under('an intermediate for clients', { extensions: extendedUsage('client') }, clientOnly),
    under('an intermediate for other names', { extensions: { [ExtensionId.nameConstraints]: permitted } }, rejected),
    under('an intermediate that may not sign certificates', { extensions: keyUsage(0x07, 0x80) }, rejected),
    under(
      'an issuer without basic constraints',
      { extensions: { [ExtensionId.basicConstraints]: undefined } },
      rejected,
    ),
    under('an intermediate with an unknown critical extension', { extensions: unknownExtension() }, rejected),
    under('an issuer with only a Netscape CA type', { extensions: netscapeCa }, rejected),
    layout('a chain beyond the path length', [last], [issueLeaf(tooDeep), tooDeep], rejected),
  ];
}

/** The CA file holds a CA-signed leaf certificate. */
function pinnedLayouts(): CertificateLayout[] {
  const ca = issueCa();
  const pinned = (name: string, options: Options, verdicts: Verdicts): CertificateLayout => {
    const leaf = issueLeaf(ca, options);
    return layout(name, [leaf], [leaf], verdicts);
  };
  const leaf = issueLeaf(ca);
  return [
    pinned('a pinned certificate', {}, accepted),
    pinned('an expired pinned certificate', expired(), rejected),
    pinned('a pinned server certificate', { usages: ['server'] }, serverOnly),
    pinned('a pinned certificate with an unknown critical extension', { extensions: unknownExtension() }, rejected),
    layout("a pinned certificate's sibling", [leaf], [issueLeaf(ca, { subject: leaf.name }), leaf, ca], rejected),
    layout('a certificate signed by a pinned one', [leaf], [issueLeaf(leaf), leaf], rejected),
  ];
}

/** Layouts that OpenSSL rejects and Go accepts, and similar ones that both accept. */
function unsupportedLayouts(): CertificateLayout[] {
  const withCaSubject = (name: string, options: Options, verdicts: Verdicts): CertificateLayout => {
    const ca = issueCa();
    return { ...layout(name, [ca], [issueLeaf(ca, { subject: ca.name, ...options })], accepted), quorate: verdicts };
  };
  const withoutAuthority = { extensions: { [ExtensionId.authorityKeyId]: undefined } };
  const ca = issueCa();
  const anyUsage = issueLeaf(ca, { extensions: extendedUsage('any') });
  const enciphering = issueLeaf(ca, { extensions: keyUsage(0x05, 0x20) });
  return [
    withCaSubject("the CA's subject", {}, accepted),
    withCaSubject("the CA's subject and another key type", { ...withoutAuthority, keys: rsaKeys() }, accepted),
    withCaSubject("the CA's subject and no authority key ID", withoutAuthority, rejected),
    withCaSubject(
      "the CA's subject and no subject key ID",
      { extensions: { [ExtensionId.subjectKeyId]: undefined } },
      rejected,
    ),
    { ...layout('only anyExtendedKeyUsage', [ca], [anyUsage], accepted), quorate: rejected },
    { ...layout('only the key usage keyEncipherment', [ca], [enciphering], accepted), quorate: serverOnly },
  ];
}

function layout(
  name: string,
  anchors: readonly TestCertificate[],
  chain: readonly TestCertificate[],
  verdicts: Verdicts,
): CertificateLayout {
  const [ca, cert] = [anchors, chain].map((list) => list.map(({ pem }) => pem).join('')) as [string, string];
  return { name, ca, cert, key: chain[0]!.key, etcd: verdicts, quorate: verdicts };
}

function rsaKeys(): KeyPairKeyObjectResult {
  return generateKeyPairSync('rsa', { modulusLength: 2_048 });
}

function expired(): Options {
  return { notAfter: new Date(Date.now() - dayMs / 2) };
}

function keyUsage(unusedBits: number, bits: number): Record<string, Buffer> {
  return { [ExtensionId.keyUsage]: der(DerTag.bitString, Buffer.from([unusedBits, bits])) };
}

function extendedUsage(...usages: (keyof typeof UsageId)[]): Record<string, Buffer> {
  return { [ExtensionId.extendedKeyUsage]: sequence(...usages.map((usage) => oid(UsageId[usage]))) };
}

function pathLength(length: number): Record<string, Buffer> {
  const isCa = der(DerTag.boolean, Buffer.from([0xff]));
  return { [ExtensionId.basicConstraints]: sequence(isCa, integer(Buffer.from([length]))) };
}

/** Uses the enterprise number that RFC 5612 reserves for examples. */
function unknownExtension(): Record<string, Buffer> {
  return { '1.3.6.1.4.1.32473.1': sequence() };
}
