//! Collects metrics and writes them in the Prometheus text format.

use prometheus::{
    Error, TextEncoder,
    proto::{Counter, Gauge, LabelPair, Metric, MetricFamily, MetricType},
};

/// One scrape's metrics, in insertion order.
#[derive(Debug, Default)]
pub(super) struct Exposition(Vec<MetricFamily>);

/// A sample's labels, in output order.
pub(super) type Labels<'a, const N: usize> = [(&'static str, &'a str); N];

impl Exposition {
    /// Adds a metric whose value only grows. Its name ends in `_total`.
    pub(super) fn counter<'a, const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (Labels<'a, N>, u64)>,
    ) {
        let metric = |(labels, value)| {
            let mut counter = Counter::default();
            counter.set_value(float(value));
            let mut metric = Metric::from_label(pairs(labels));
            metric.set_counter(counter);
            metric
        };
        self.add(name, help, MetricType::COUNTER, samples.into_iter().map(metric).collect());
    }

    /// Adds a counter with a single label, given the count for each of the label's values.
    pub(super) fn counter_by<'a>(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        counts: impl IntoIterator<Item = (&'a str, u64)>,
    ) {
        self.counter(name, help, counts.into_iter().map(|(value, count)| ([(label, value)], count)));
    }

    /// Adds a metric whose value can go up and down. A `bool` becomes 0 or 1.
    pub(super) fn gauge<'a, const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (Labels<'a, N>, impl Into<f64>)>,
    ) {
        let metric = |(labels, value)| {
            let mut gauge = Gauge::default();
            gauge.set_value(Into::into(value));
            let mut metric = Metric::from_label(pairs(labels));
            metric.set_gauge(gauge);
            metric
        };
        self.add(name, help, MetricType::GAUGE, samples.into_iter().map(metric).collect());
    }

    /// Adds a gauge without labels.
    pub(super) fn single_gauge(&mut self, name: &str, help: &str, value: impl Into<f64>) {
        self.gauge(name, help, [([], value)]);
    }

    /// Adds a metric with its samples. A metric without samples is omitted.
    fn add(&mut self, name: &str, help: &str, kind: MetricType, metrics: Vec<Metric>) {
        if metrics.is_empty() {
            return;
        }
        let mut family = MetricFamily::default();
        family.set_name(name.to_owned());
        family.set_help(help.to_owned());
        family.set_field_type(kind);
        family.set_metric(metrics);
        self.0.push(family);
    }

    pub(super) fn into_text(self) -> Result<String, Error> {
        TextEncoder::new().encode_to_string(&self.0)
    }
}

/// Converts a count to a float, Prometheus's only number type. Counts are exact up to 2^53.
#[expect(clippy::cast_precision_loss, reason = "Prometheus has only floats")]
pub(super) fn float(count: u64) -> f64 {
    count as f64
}

fn pairs<const N: usize>(labels: Labels<'_, N>) -> Vec<LabelPair> {
    let pair = |(name, value): (&str, &str)| {
        let mut pair = LabelPair::default();
        pair.set_name(name.to_owned());
        pair.set_value(value.to_owned());
        pair
    };
    labels.into_iter().map(pair).collect()
}
