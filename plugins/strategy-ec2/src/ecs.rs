//! The `ecs` strategy, which finds running Amazon ECS tasks.

use std::{cell::Cell, time::Duration};

use cluster_sdk::{
    ConfigDuration, ConfigError, Context, Discover, LocalNode, NameTemplate, Placeholders, Result,
    StrategyProperties, View,
    anyhow::bail,
    http::HttpClient,
    serde_json::{Value, json},
};
use schemars::JsonSchema;
use serde::{Deserialize, de::DeserializeOwned};

use crate::{
    api::{Api, Service},
    lookup::{self, Attributes, Condition, Item, Listing, Page, PagedList},
    pace::{Load, Pace},
    session::SessionCache,
};

const CONTENT_TYPE: &str = "application/x-amz-json-1.1";
/// The maximum number of tasks that `DescribeTasks` accepts.
const PAGE_TASKS_MAX: usize = 100;

/// The `ecs` strategy.
pub struct Ecs {
    sessions: SessionCache,
    /// `None` if the user has set the interval.
    pace: Option<Pace>,
}

/// Finds running Amazon ECS tasks. They must use the `awsvpc` network mode.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EcsConfig {
    /// Name or ARN of the ECS cluster.
    cluster: String,
    /// Select only this service's tasks. Default: all tasks in the cluster.
    service: Option<String>,
    /// Select only tasks of this task definition family. Can't be combined with `service`.
    family: Option<String>,
    /// Node name template, such as "shop@{ip}". Placeholders: `ip`, `id`, `group`, `zone` and `tag.NAME`.
    /// Tasks that lack a value are skipped.
    name: NameTemplate<Ecs>,
    /// Regions to search, such as `["eu-west-1", "eu-central-1"]`. Default: the one in your AWS settings.
    #[serde(default)]
    regions: Vec<String>,
    /// Delay between lookups, ±10 %. Default: from "30s" up to "2m", growing with the number of tasks to stay within
    /// half of the account's request quota.
    polling_interval: Option<ConfigDuration>,
    /// API URL, which may contain `{region}`. Default: the one in your AWS settings, or the region's public API.
    endpoint: Option<String>,
    /// HTTP client options, such as `{ timeout = "5s", retries = 4 }`.
    #[serde(default)]
    http: HttpClient,
}

/// The tasks with one desired status, since `ListTasks` can't return several at once.
struct TaskList<'a> {
    config: &'a EcsConfig,
    desired_status: &'static str,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ListTasksResponse {
    task_arns: Vec<String>,
    next_token: Option<String>,
}

#[derive(Deserialize)]
struct DescribeTasksResponse {
    tasks: Vec<Task>,
    #[serde(default)]
    failures: Vec<Failure>,
}

#[derive(Deserialize)]
struct Failure {
    arn: String,
    reason: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Task {
    task_arn: String,
    last_status: String,
    desired_status: Option<String>,
    health_status: Option<String>,
    group: Option<String>,
    availability_zone: Option<String>,
    #[serde(default)]
    attachments: Vec<Attachment>,
    #[serde(default)]
    tags: Vec<Pair>,
}

/// A task's network interface or volume.
#[derive(Deserialize)]
struct Attachment {
    #[serde(default)]
    details: Vec<Pair>,
}

/// A task's tag, or an attachment's detail.
#[derive(Deserialize)]
struct Pair {
    #[serde(alias = "name")]
    key: String,
    value: Option<String>,
}

impl Placeholders for Ecs {
    const POSSIBLE: &'static [&'static str] = &["ip", "id", "group", "zone", "tag."];
}

impl Discover for Ecs {
    const NAME: &'static str = "ecs";
    type Config = EcsConfig;

    fn new(config: &EcsConfig) -> Result<Self> {
        Ok(Self {
            sessions: SessionCache::default(),
            pace: config.polling_interval.is_none().then(Pace::default),
        })
    }

    fn timeout(config: &EcsConfig) -> Duration {
        crate::lookup::time_limit(&config.http).max(Self::TIMEOUT)
    }

    fn interval(config: &EcsConfig) -> Duration {
        config.polling_interval.map_or(lookup::DEFAULT_INTERVAL, ConfigDuration::get)
    }

    fn validate(config: &EcsConfig, _: &LocalNode) -> Vec<ConfigError> {
        if config.service.is_some() && config.family.is_some() {
            return vec![ConfigError::new("family", "is not allowed together with service")];
        }
        Vec::new()
    }

    fn properties(_: &EcsConfig, _: &LocalNode) -> StrategyProperties {
        lookup::properties()
    }

    async fn discover(&mut self, config: &EcsConfig, ctx: &Context) -> Result<View> {
        let session = self.sessions.current(&config.regions).await?;
        let service =
            Service { name: "ecs", endpoint: config.endpoint.as_deref(), http: &config.http, session };
        // In this order, we can't miss a task that starts stopping between the two requests.
        let lists = ["RUNNING", "STOPPED"].map(|desired_status| TaskList { config, desired_status });
        let load = Cell::new(Load::default());
        let observe = |listing: &Listing| {
            load.set(load.get().with(listing));
            if let Some(note) = self.pace.and_then(|pace| pace.after(load.get()).note()) {
                ctx.healthy_with_note(note);
            }
        };
        let view = lookup::discover(&lists, service, &config.name, observe, ctx).await;
        self.pace = self.pace.map(|pace| pace.after(load.get()));
        view
    }

    fn next_delay(&self, _failures: u32, default: Duration) -> Duration {
        self.pace.as_ref().map_or(default, |pace| pace.stretch(default))
    }
}

impl PagedList for TaskList<'_> {
    async fn page(&self, api: &Api<'_>, token: Option<&str>) -> Result<Page> {
        let listed = self.config.list_tasks(api, self.desired_status, token).await?;
        let tasks = self.config.describe_tasks(api, &listed.task_arns).await?;
        let item =
            |task: Task| Some(Item { condition: task.condition()?, attributes: task.into_attributes() });
        Ok(Page {
            items: tasks.into_iter().filter_map(item).collect(),
            next_token: listed.next_token,
            requests: if listed.task_arns.is_empty() { 1 } else { 2 },
        })
    }
}

impl EcsConfig {
    async fn list_tasks(
        &self,
        api: &Api<'_>,
        status: &str,
        token: Option<&str>,
    ) -> Result<ListTasksResponse> {
        let mut request =
            json!({ "cluster": self.cluster, "desiredStatus": status, "maxResults": PAGE_TASKS_MAX });
        let optional = [
            ("serviceName", self.service.as_deref()),
            ("family", self.family.as_deref()),
            ("nextToken", token),
        ];
        for (key, value) in optional {
            if let Some(value) = value {
                // Indexing an object adds the key.
                request[key] = value.into();
            }
        }
        call(api, "ListTasks", &request).await
    }

    async fn describe_tasks(&self, api: &Api<'_>, arns: &[String]) -> Result<Vec<Task>> {
        // ECS rejects an empty list.
        if arns.is_empty() {
            return Ok(Vec::new());
        }
        let request = json!({ "cluster": self.cluster, "tasks": arns, "include": ["TAGS"] });
        let response: DescribeTasksResponse = call(api, "DescribeTasks", &request).await?;
        // ECS is eventually consistent, so a new task can be listed before it can be described.
        if let Some(failure) = response.failures.iter().find(|failure| failure.reason != "MISSING") {
            bail!("cannot describe the task {}: {}", failure.arn, failure.reason);
        }
        Ok(response.tasks)
    }
}

impl Task {
    /// Returns the task's condition, or `None` if its containers aren't running. See the
    /// [lifecycle](https://docs.aws.amazon.com/AmazonECS/latest/developerguide/task-lifecycle-explanation.html).
    fn condition(&self) -> Option<Condition> {
        match (self.last_status.as_str(), self.desired_status.as_deref(), self.health_status.as_deref()) {
            ("DEACTIVATING" | "STOPPING", ..) | ("RUNNING", Some("STOPPED"), _) => Some(Condition::Stopping),
            ("RUNNING", _, Some("UNHEALTHY")) => Some(Condition::Unhealthy),
            // A task without a health check is always `UNKNOWN`.
            ("RUNNING", ..) => Some(Condition::Ready),
            _ => None,
        }
    }

    fn into_attributes(self) -> Attributes {
        let mut details = self.attachments.into_iter().flat_map(|attachment| attachment.details);
        let ip = details.find(|detail| detail.key == "privateIPv4Address").and_then(|detail| detail.value);
        let id = self.task_arn.rsplit('/').next().map(str::to_owned);
        let mut attributes = Attributes::new();
        for (key, value) in [("ip", ip), ("id", id), ("group", self.group), ("zone", self.availability_zone)]
        {
            if let Some(value) = value {
                attributes.insert(key.to_owned(), value);
            }
        }
        for tag in self.tags {
            attributes.insert(format!("tag.{}", tag.key), tag.value.unwrap_or_default());
        }
        attributes
    }
}

async fn call<T: DeserializeOwned>(api: &Api<'_>, action: &str, request: &Value) -> Result<T> {
    let target = format!("AmazonEC2ContainerServiceV20141113.{action}");
    let response = api.post(&[("x-amz-target", &target)], CONTENT_TYPE, request.to_string()).await?;
    Ok(response.json()?)
}
