//! Verifies server certificates by the rules of older TLS libraries.

use rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{self, WebPkiSupportedAlgorithms},
    pki_types::{
        CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
    },
    server::ParsedCertificate,
};
use webpki::RawPublicKeyEntity;
use x509_cert::{
    Certificate, Version,
    der::{
        Decode as _, Encode as _,
        oid::{
            ObjectIdentifier,
            db::{
                rfc4519::COMMON_NAME,
                rfc5280::{ID_CE_NAME_CONSTRAINTS, ID_CE_SUBJECT_ALT_NAME},
            },
        },
    },
};

/// A verifier for protocols whose usual clients are less strict than rustls (feature `tls-lenient`).
///
/// It always checks the handshake signature, which proves that the server holds the private key. The remaining checks
/// are left to rustls, except for three cases that rustls rejects but OpenSSL accepts:
///
/// - an X.509 version 1 certificate that is signed directly by a trusted CA
/// - a trusted CA certificate that is used as the server certificate
/// - a host name that only appears in the common name
///
/// Following [the PostgreSQL manual](https://www.postgresql.org/docs/15/ssl-tcp.html#SSL-CERTIFICATE-CREATION) produces
/// all three.
#[derive(Debug)]
pub struct LenientVerifier {
    /// The trusted CA certificates, or `None` to accept any certificate.
    authorities: Option<Vec<CertificateDer<'static>>>,
    verifies_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl LenientVerifier {
    /// Creates a verifier that accepts any certificate, like libpq's `sslmode=require` and Erlang's `verify_none`. The
    /// connection is encrypted, but the server isn't authenticated.
    #[must_use]
    pub fn any_certificate() -> Self {
        let algorithms = super::signature_algorithms();
        Self { authorities: None, verifies_name: false, algorithms }
    }

    /// Creates a verifier that accepts a certificate from these CAs for any host name, like `sslmode=verify-ca`.
    #[must_use]
    pub fn any_name(authorities: Vec<CertificateDer<'static>>) -> Self {
        Self { authorities: Some(authorities), ..Self::any_certificate() }
    }

    /// Creates a verifier that requires a certificate from these CAs that matches the host, like `sslmode=verify-full`.
    #[must_use]
    pub fn new(authorities: Vec<CertificateDer<'static>>) -> Self {
        Self { verifies_name: true, ..Self::any_name(authorities) }
    }
}

impl ServerCertVerifier for LenientVerifier {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(authorities) = &self.authorities else { return Ok(ServerCertVerified::assertion()) };
        let parsed = ParsedCertificate::try_from(server);
        let certificate = parse(server);
        match &certificate {
            Ok(certificate) if authorities.contains(server) => verify_time(certificate, now)?,
            Ok(certificate) if is_version_1(certificate) => {
                self.verify_issuer(certificate, authorities)?;
                verify_time(certificate, now)?;
            }
            _ => {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(authorities.iter().cloned());
                let parsed = parsed.as_ref().map_err(Error::clone)?;
                verify_server_cert_signed_by_trust_anchor(
                    parsed,
                    &roots,
                    intermediates,
                    now,
                    self.algorithms.all,
                )?;
            }
        }
        if self.verifies_name {
            // rustls only applies a CA's name constraints to subject alternative names.
            let is_unconstrained =
                |der| parse(der).is_ok_and(|ca| !has_extension(&ca, ID_CE_NAME_CONSTRAINTS));
            match certificate {
                Ok(certificate)
                    if !has_extension(&certificate, ID_CE_SUBJECT_ALT_NAME)
                        && authorities.iter().chain(intermediates).all(is_unconstrained) =>
                {
                    verify_common_name(&certificate, &name.to_str())?;
                }
                _ => verify_server_name(&parsed?, name)?,
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        server: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(certificate) = parse(server).ok().filter(is_version_1) else {
            return crypto::verify_tls12_signature(message, server, signed, &self.algorithms);
        };
        let mapping = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let algorithms = mapping.map(|(_, algorithms)| *algorithms).unwrap_or_default();
        verify_signature(&certificate, algorithms, message, signed.signature())?;
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        server: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(certificate) = parse(server).ok().filter(is_version_1) else {
            return crypto::verify_tls13_signature(message, server, signed, &self.algorithms);
        };
        crypto::verify_tls13_signature_with_raw_key(
            message,
            &public_key(&certificate)?,
            signed,
            &self.algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl LenientVerifier {
    /// Verifies that a trusted CA signed the certificate directly. Longer chains aren't considered.
    fn verify_issuer(
        &self,
        certificate: &Certificate,
        authorities: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
        let content = certificate.tbs_certificate.to_der().or(Err(CertificateError::BadEncoding))?;
        let signature = certificate.signature.as_bytes().ok_or(CertificateError::BadEncoding)?;
        let is_issuer = |authority: Certificate| {
            authority.tbs_certificate.subject == certificate.tbs_certificate.issuer
                && !has_extension(&authority, ID_CE_NAME_CONSTRAINTS)
                && verify_signature(&authority, self.algorithms.all, &content, signature).is_ok()
        };
        let has_issuer = authorities.iter().filter_map(|der| parse(der).ok()).any(is_issuer);
        if has_issuer { Ok(()) } else { Err(CertificateError::UnknownIssuer.into()) }
    }
}

fn verify_signature(
    signer: &Certificate,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> Result<(), CertificateError> {
    let key = public_key(signer)?;
    let key = RawPublicKeyEntity::try_from(&key).or(Err(CertificateError::BadEncoding))?;
    let is_valid =
        algorithms.iter().any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok());
    if is_valid { Ok(()) } else { Err(CertificateError::BadSignature) }
}

fn verify_time(certificate: &Certificate, now: UnixTime) -> Result<(), CertificateError> {
    let validity = &certificate.tbs_certificate.validity;
    let not_before = UnixTime::since_unix_epoch(validity.not_before.to_unix_duration());
    let not_after = UnixTime::since_unix_epoch(validity.not_after.to_unix_duration());

    if now < not_before {
        Err(CertificateError::NotValidYetContext { time: now, not_before })
    } else if now > not_after {
        Err(CertificateError::ExpiredContext { time: now, not_after })
    } else {
        Ok(())
    }
}

/// Compares a host with the first common name. A leading `*` matches one label.
fn verify_common_name(certificate: &Certificate, host: &str) -> Result<(), CertificateError> {
    let mut attributes = certificate.tbs_certificate.subject.0.iter().flat_map(|part| part.0.iter());
    let name =
        attributes.find(|attribute| attribute.oid == COMMON_NAME).map(|attribute| attribute.value.value());
    let wildcard = host.split_once('.').map(|(_, domain)| format!("*.{domain}"));
    let is_name = |wanted: &str| name.is_some_and(|name| name.eq_ignore_ascii_case(wanted.as_bytes()));
    if is_name(host) || wildcard.is_some_and(|wildcard| is_name(&wildcard)) {
        Ok(())
    } else {
        Err(CertificateError::NotValidForName)
    }
}

fn parse(der: &CertificateDer<'_>) -> Result<Certificate, CertificateError> {
    Certificate::from_der(der).or(Err(CertificateError::BadEncoding))
}

fn public_key(certificate: &Certificate) -> Result<SubjectPublicKeyInfoDer<'static>, CertificateError> {
    let key = certificate.tbs_certificate.subject_public_key_info.to_der();
    key.map(Into::into).or(Err(CertificateError::BadEncoding))
}

fn is_version_1(certificate: &Certificate) -> bool {
    certificate.tbs_certificate.version == Version::V1 && certificate.tbs_certificate.extensions.is_none()
}

fn has_extension(certificate: &Certificate, id: ObjectIdentifier) -> bool {
    certificate.tbs_certificate.extensions.iter().flatten().any(|extension| extension.extn_id == id)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::pki_types::pem::PemObject as _;
    use test_support::server::Authority;

    use super::*;

    #[test]
    fn a_trusted_certificate_is_only_accepted_while_it_is_valid() {
        // It's valid from 1975 to 4096.
        let certificate = CertificateDer::from_pem_slice(Authority::generate().pem().as_bytes()).unwrap();
        let verifier = LenientVerifier::any_name(vec![certificate.clone()]);
        let name = ServerName::try_from("db").unwrap();

        let accepted = [1971, 2030, 4200].map(|year| {
            let now = UnixTime::since_unix_epoch(Duration::from_hours((year - 1970) * 365 * 24));
            verifier.verify_server_cert(&certificate, &[], &name, &[], now).is_ok()
        });
        assert_eq!(accepted, [false, true, false]);
    }
}
