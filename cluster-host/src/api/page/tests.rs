use std::collections::BTreeSet;

use expect_test::expect;

use super::*;

#[test]
fn the_document_has_security_headers() {
    let response = DOCUMENT.respond(&HeaderMap::new());
    assert_eq!(response.status(), StatusCode::OK);
    let mut lines: Vec<String> = response
        .headers()
        .iter()
        .filter(|(name, _)| *name != ETAG)
        .map(|(name, value)| format!("{name}: {}\n", value.to_str().unwrap()))
        .collect();
    lines.sort();
    expect![[r#"
        cache-control: no-cache
        content-security-policy: default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'
        content-type: text/html; charset=utf-8
        cross-origin-resource-policy: same-origin
        referrer-policy: no-referrer
        x-content-type-options: nosniff
    "#]].assert_eq(&lines.concat());
}

#[test]
fn sends_a_file_again_only_if_its_content_has_changed() {
    for file in FILES {
        let response = file.respond(&HeaderMap::new());
        let etag = response.headers()[ETAG].to_str().unwrap().to_owned();
        for (known, status) in [
            (etag.clone(), StatusCode::NOT_MODIFIED),
            (format!("\"other\", W/{etag}"), StatusCode::NOT_MODIFIED),
            ("*".to_owned(), StatusCode::NOT_MODIFIED),
            ("\"other\"".to_owned(), StatusCode::OK),
            (etag.trim_matches('"').to_owned(), StatusCode::OK),
        ] {
            let headers = HeaderMap::from_iter([(IF_NONE_MATCH, known.parse().unwrap())]);
            let response = file.respond(&headers);
            assert_eq!(response.status(), status, "{known}");
            assert_eq!(response.headers()[ETAG], etag);
        }
    }
    let tags = BTreeSet::from_iter(FILES.iter().map(|file| file.etag()));
    assert_eq!(tags.len(), FILES.len());
}

fn text(file: &File) -> &'static str {
    str::from_utf8(file.content).unwrap()
}

#[test]
fn the_served_modules_are_those_that_are_imported() {
    let mut imported = BTreeSet::new();
    for file in FILES {
        let (directory, _) = file.path.rsplit_once('/').unwrap();
        for import in text(file).split(" from './").skip(1) {
            let (name, _) = import.split_once('\'').unwrap();
            imported.insert(format!("{directory}/{name}"));
        }
    }

    let served = FILES.iter().map(|file| file.path.to_owned());
    assert_eq!(imported, served.filter(|path| path.starts_with("/modules/")).collect());
}

/// The document has no inline scripts and styles, because the content security policy forbids them.
#[test]
fn the_page_is_small_and_loads_nothing_from_other_servers() {
    let all = Vec::from_iter(FILES.iter().map(text));
    let bytes: usize = all.iter().map(|text| text.len()).sum();
    assert!(bytes < 128 * 1024, "{bytes} bytes");
    for text in &all {
        // This is the name of an XML namespace. The browser does not load it.
        let text = text.replace("http://www.w3.org/2000/svg", "");
        assert!(!text.contains("//www") && !text.contains("http://") && !text.contains("https://"));
    }
    let document = text(&DOCUMENT);
    assert!(!document.contains("<style") && !document.contains(" style=") && !document.contains("onclick="));
    assert_eq!(document.matches("<script").count(), 1);
    for sink in ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval(", "Function("] {
        assert!(all.iter().all(|text| !text.contains(sink)), "{sink}");
    }
}
