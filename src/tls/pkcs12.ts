import type { KeyObject, X509Certificate } from 'node:crypto';
import * as asn1 from 'asn1js';
import * as pki from 'pkijs';

const OID = {
  friendlyName: '1.2.840.113549.1.9.20',
  localKeyId: '1.2.840.113549.1.9.21',
  encryptedKeyBag: '1.2.840.113549.1.12.10.1.2',
  certificateBag: '1.2.840.113549.1.12.10.1.3',
} as const;

const PASSWORD_INTEGRITY = 0;
/** The default of OpenSSL. */
const MAC_ITERATIONS = 2048;

/**
 * Encodes a certificate and its private key in PKCS #12 (RFC 7292), the format that browsers
 * import. The encryption of the private key is left to Node.js.
 *
 * @param password must be random. An attacker can test guesses cheaply
 */
export async function pkcs12(
  name: string,
  certificate: X509Certificate,
  key: KeyObject,
  password: string,
): Promise<Buffer> {
  const keyId = new asn1.OctetString({ valueHex: Uint8Array.of(1) });
  const bagAttributes = [
    new pki.Attribute({ type: OID.localKeyId, values: [keyId] }),
    new pki.Attribute({ type: OID.friendlyName, values: [new asn1.BmpString({ value: name })] }),
  ];
  const cipher = { cipher: 'aes-256-cbc', passphrase: password };
  const encryptedKey = key.export({ type: 'pkcs8', format: 'der', ...cipher });
  const keyBag = pki.PKCS8ShroudedKeyBag.fromBER(encryptedKey);
  const certificateBag = new pki.CertBag({ parsedValue: pki.Certificate.fromBER(certificate.raw) });
  const bags = new pki.SafeContents({
    safeBags: [
      new pki.SafeBag({ bagId: OID.certificateBag, bagValue: certificateBag, bagAttributes }),
      new pki.SafeBag({ bagId: OID.encryptedKeyBag, bagValue: keyBag, bagAttributes }),
    ],
  });
  const content = new asn1.OctetString({ valueHex: bags.toSchema().toBER() });
  const authenticatedSafe = new pki.AuthenticatedSafe({
    safeContents: [new pki.ContentInfo({ contentType: pki.ContentInfo.DATA, content })],
  });
  const pfx = new pki.PFX({
    parsedValue: { integrityMode: PASSWORD_INTEGRITY, authenticatedSafe },
  });
  await pfx.makeInternalValues({
    password: new TextEncoder().encode(password).buffer,
    iterations: MAC_ITERATIONS,
    pbkdf2HashAlgorithm: { name: 'SHA-256' },
    hmacHashAlgorithm: 'SHA-256',
  });
  return Buffer.from(pfx.toSchema().toBER());
}
