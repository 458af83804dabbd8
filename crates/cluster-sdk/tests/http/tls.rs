//! Certificates of the server and of the client.

use std::{fs, path::Path};

use cluster_sdk::{
    http::{HttpError, Response},
    serde_json::{Value, json},
};
use test_support::server::{Authority, Pem, Reply, Server};

use super::{check, client};

async fn get(server: &Server, options: Value) -> Result<Response, HttpError> {
    client(options).get(server.url("/")).send().await
}

fn write(directory: &Path, name: &str, text: &str) -> String {
    let path = directory.join(name);
    fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}

/// A corrected `ca_file` is used without a restart.
#[tokio::test]
async fn certificate_of_the_server_is_verified() {
    let directory = tempfile::tempdir().unwrap();
    let [authority, other] = [(); 2].map(|()| Authority::generate());
    let server = Server::https(authority.server("127.0.0.1"), |_| Reply::ok("{}"));
    let misnamed = Server::https(authority.server("api.example"), |_| Reply::ok("{}"));
    let ca = write(directory.path(), "ca.pem", other.pem());
    let http = client(json!({ "ca_file": ca, "retries": 0 }));
    let err = http.get(server.url("/")).send().await.unwrap_err();
    check(
        &err,
        &format!("GET {}: TLS: invalid peer certificate: UnknownIssuer", server.url("/")),
        "set ca_file to the CA certificate of the server",
    );
    assert!(!err.is_temporary());
    write(directory.path(), "ca.pem", &format!("{}{}", other.pem(), authority.pem()));
    http.get(server.url("/")).send().await.unwrap();
    let err = http.get(misnamed.url("/")).send().await.unwrap_err();
    check(&err, "TLS: ", "use a host name that is in the certificate of the server");
}

#[tokio::test]
async fn client_certificate_is_sent() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::generate();
    let server = Server::https(authority.server_for_clients("127.0.0.1"), |_| Reply::ok("{}"));
    let file = |name: &str, text: &str| write(directory.path(), name, text);
    let ca = file("ca.pem", authority.pem());
    let files = |pem: &Pem| (file("cert.pem", &pem.certificate), file("key.pem", &pem.key));
    let (cert, key) = files(&Authority::generate().client());
    let options = json!({ "ca_file": ca, "client_cert": cert, "client_key": key, "retries": 0 });
    let err = get(&server, options.clone()).await.unwrap_err();
    check(&err, "TLS: received fatal alert", "check client_cert: the server may require another CA");
    let err = get(&server, json!({ "ca_file": ca, "retries": 0 })).await.unwrap_err();
    check(&err, "CertificateRequired", "set client_cert and client_key");
    files(&authority.client());
    get(&server, options.clone()).await.unwrap();
    file("key.pem", &authority.client().key);
    let err = get(&server, options).await.unwrap_err();
    check(&err, "cannot be used together", "");
}

#[tokio::test]
async fn errors_name_an_invalid_file_without_its_content() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::https(Authority::generate().server("127.0.0.1"), |_| Reply::ok("{}"));
    let junk = write(directory.path(), "junk", "hunter2");
    for (file, reason) in [
        ("/does/not/exist", "cannot be read: No such file or directory (os error 2)"),
        ("/dev/null", "is not a regular file"),
        (&junk, "contains no PEM certificate"),
    ] {
        let err = get(&server, json!({ "ca_file": file })).await.unwrap_err();
        assert_eq!(err.to_string(), format!("GET {}: the CA file {reason}", server.url("/")));
    }
    let err = get(&server, json!({ "client_cert": junk, "client_key": junk })).await.unwrap_err();
    assert!(
        err.to_string().contains("the client key's file") && !err.to_string().contains("hunter2"),
        "{err}"
    );
}

#[tokio::test]
async fn wrong_scheme_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::generate();
    let ca = write(directory.path(), "ca.pem", authority.pem());
    let http = client(json!({ "ca_file": ca, "retries": 0 }));
    let plain = Server::http(|_| Reply::ok("{}"));
    let err = http.get(plain.url("/").replace("http:", "https:")).send().await.unwrap_err();
    check(&err, "GET https://", "the server does not use TLS on this port: use http://, or another port");
    let tls = Server::https(authority.server("127.0.0.1"), |_| Reply::ok("{}"));
    let err = http.get(tls.url("/").replace("https:", "http:")).send().await.unwrap_err();
    check(&err, "GET http://", "");
}
