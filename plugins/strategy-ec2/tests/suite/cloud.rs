//! Server of moto, and its instances. Each test uses its own regions, so that all tests can share one server.

use std::{
    io::{BufRead as _, BufReader},
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::OnceLock,
};

use roxmltree::Document;
use serde_json::{Value, json};

use crate::{
    server::{Reply, Request},
    strategy_process::assert_isolated,
};

/// Running server of moto. It ends when this value is dropped, or with the process.
pub(crate) struct Cloud {
    child: Child,
    port: u16,
}

impl Cloud {
    /// Returns the server that the tests share.
    pub(crate) fn shared() -> &'static Self {
        static SHARED: OnceLock<Cloud> = OnceLock::new();
        SHARED.get_or_init(Self::start)
    }

    pub(crate) fn start() -> Self {
        assert_isolated();
        let program = std::env::var_os("MOTO_SERVER")
            .expect("MOTO_SERVER is not set: run the tests with `make lab SUITE=ec2`");
        let mut child = Command::new(PathBuf::from(program))
            .args(["-H", "127.0.0.1", "-p", "0"])
            .env("PYTHONUNBUFFERED", "1")
            .stderr(Stdio::piped())
            .spawn()
            .expect("cannot start the server of moto: scripts/setup/moto.sh installs it");
        let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map_while(Result::ok);
        let port = lines.find_map(|line| line.split_once("http://127.0.0.1:")?.1.trim().parse().ok());
        let port = port.expect("the output of moto has no port");
        // Read the remaining output, because the server blocks when the pipe is full.
        std::thread::spawn(move || lines.for_each(drop));
        Self { child, port }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    /// Sends a request to a service, and returns the response.
    pub(crate) fn call(
        &self,
        service: &str,
        region: &str,
        action: &str,
        parameters: &[(&str, &str)],
    ) -> Reply {
        let version = match service {
            "ec2" => "2016-11-15",
            "autoscaling" => "2011-01-01",
            "iam" => "2010-05-08",
            _ => "2011-06-15",
        };
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("Action", action).append_pair("Version", version).extend_pairs(parameters);
        let headers = [
            ("authorization", authorization(service, region)),
            ("content-type", "application/x-www-form-urlencoded".to_owned()),
        ];
        self.post("/", &headers, form.finish())
    }

    /// Sends a request to ECS, and returns the response.
    pub(crate) fn call_ecs(&self, region: &str, action: &str, request: &Value) -> Value {
        let headers = [
            ("authorization", authorization("ecs", region)),
            ("content-type", "application/x-amz-json-1.1".to_owned()),
            ("x-amz-target", format!("AmazonEC2ContainerServiceV20141113.{action}")),
        ];
        serde_json::from_str(&self.post("/", &headers, request.to_string()).body).unwrap()
    }

    /// Sends a request that must succeed.
    pub(crate) fn post(&self, path: &str, headers: &[(&str, String)], body: String) -> Reply {
        let headers = headers.iter().map(|(name, value)| (name.to_string(), value.clone())).collect();
        let mut request = Request { method: "POST".to_owned(), path: path.to_owned(), headers, body };
        request.headers.insert("host".to_owned(), format!("127.0.0.1:{}", self.port));
        let reply = request.forward(self.port);
        assert!(reply.status < 300, "{request:?}: {}", reply.body);
        reply
    }

    /// Starts tasks in the ECS cluster `production`, and returns their descriptions.
    pub(crate) fn run_tasks(&self, region: &str, family: &str, count: usize) -> Value {
        // By default, moto stops a task when the task is described.
        let transition = json!({ "progression": "manual", "times": u32::MAX });
        let setting = json!({ "model_name": "ecs::task", "transition": transition });
        self.post("/moto-api/state-manager/set-transition", &[], setting.to_string());

        let container = json!({ "name": "app", "image": "app", "memory": 512 });
        let definition =
            json!({ "family": family, "networkMode": "awsvpc", "containerDefinitions": [container] });
        self.call_ecs(region, "RegisterTaskDefinition", &definition);
        let subnets = texts(&self.call("ec2", region, "DescribeSubnets", &[]).body, "subnetId");
        let request = json!({
            "cluster": "production",
            "taskDefinition": family,
            "count": count,
            "launchType": "FARGATE",
            "networkConfiguration": { "awsvpcConfiguration": { "subnets": subnets, "securityGroups": [] } },
            "tags": [{ "key": "role", "value": "web" }],
        });
        self.call_ecs(region, "RunTask", &request)["tasks"].take()
    }

    /// Starts instances in one reservation, and returns their IDs.
    pub(crate) fn run(&self, region: &str, count: usize, more: &[(&str, &str)]) -> Vec<String> {
        let count = count.to_string();
        let mut parameters = vec![("ImageId", "ami-12c6146b"), ("MinCount", &count), ("MaxCount", &count)];
        parameters.extend(more);
        let reply = self.call("ec2", region, "RunInstances", &parameters);
        texts(&reply.body, "instanceId")
    }

    /// Starts instances with tags.
    pub(crate) fn run_tagged(&self, region: &str, count: usize, tags: &[(&str, &str)]) -> Vec<String> {
        let mut more = vec![("TagSpecification.1.ResourceType".to_owned(), "instance")];
        for (n, (key, value)) in tags.iter().enumerate() {
            more.push((format!("TagSpecification.1.Tag.{}.Key", n + 1), key));
            more.push((format!("TagSpecification.1.Tag.{}.Value", n + 1), value));
        }
        let more: Vec<_> = more.iter().map(|(key, value)| (key.as_str(), *value)).collect();
        self.run(region, count, &more)
    }

    /// Changes the state of instances with an action such as `StopInstances`.
    pub(crate) fn change(&self, region: &str, action: &str, ids: &[String]) {
        let keys: Vec<_> = (1..=ids.len()).map(|n| format!("InstanceId.{n}")).collect();
        let parameters: Vec<_> =
            keys.iter().map(String::as_str).zip(ids.iter().map(String::as_str)).collect();
        self.call("ec2", region, action, &parameters);
    }
}

impl Drop for Cloud {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Returns the header from which moto reads the service and the region.
fn authorization(service: &str, region: &str) -> String {
    let scope = format!("AKIATEST/20260101/{region}/{service}/aws4_request");
    format!("AWS4-HMAC-SHA256 Credential={scope}, SignedHeaders=host, Signature=0")
}

/// Returns the texts of all elements with this name.
pub(crate) fn texts(xml: &str, name: &str) -> Vec<String> {
    let document = Document::parse(xml).unwrap_or_else(|err| panic!("{err}: {xml}"));
    let found = document.descendants().filter(|element| element.has_tag_name(name));
    found.filter_map(|element| element.text().map(str::to_owned)).collect()
}
