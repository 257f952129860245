//! Converts between rules and the XML of S3, which is also the stored format.

use s3s::dto::{
    Event, FilterRule, LambdaFunctionConfiguration, NotificationConfiguration, NotificationConfigurationFilter,
    QueueConfiguration, S3KeyFilter, TopicConfiguration,
};

use super::{DestinationType, RuleError, RuleText};

/// Extracts the rules: queues, then topics, then functions.
pub fn rules(configuration: NotificationConfiguration) -> Result<Vec<RuleText>, RuleError> {
    use DestinationType::{Function, Queue, Topic};
    if configuration.event_bridge_configuration.is_some() {
        return Err(RuleError::EventBridge);
    }
    let queues = configuration.queue_configurations.into_iter().flatten();
    let topics = configuration.topic_configurations.into_iter().flatten();
    let functions = configuration.lambda_function_configurations.into_iter().flatten();
    let queues = queues.map(|one| rule(Queue, one.queue_arn, one.id, one.events, one.filter));
    let topics = topics.map(|one| rule(Topic, one.topic_arn, one.id, one.events, one.filter));
    let functions = functions.map(|one| rule(Function, one.lambda_function_arn, one.id, one.events, one.filter));
    queues.chain(topics).chain(functions).collect()
}

fn rule(
    destination: DestinationType,
    arn: String,
    id: Option<String>,
    events: Vec<Event>,
    filter: Option<NotificationConfigurationFilter>,
) -> Result<RuleText, RuleError> {
    let filters = filter.and_then(|filter| filter.key?.filter_rules).into_iter().flatten().map(|rule| {
        let name = rule.name.ok_or_else(|| RuleError::FilterName(String::new()))?;
        Ok((name.as_str().to_owned(), rule.value.unwrap_or_default()))
    });
    let filters = filters.collect::<Result<_, RuleError>>()?;
    let events = events.into_iter().map(String::from).collect();
    Ok(RuleText { destination, arn, id: id.unwrap_or_default(), events, filters })
}

/// The inverse of [`rules`].
pub fn configuration(rules: impl Iterator<Item = RuleText>) -> NotificationConfiguration {
    let mut all = NotificationConfiguration::default();
    for RuleText { destination, arn, id, events, filters } in rules {
        let (id, events) = (Some(id), events.into_iter().map(Event::from).collect());
        let filter = (!filters.is_empty()).then(|| {
            let rules =
                filters.into_iter().map(|(name, value)| FilterRule { name: Some(name.into()), value: Some(value) });
            NotificationConfigurationFilter { key: Some(S3KeyFilter { filter_rules: Some(rules.collect()) }) }
        });
        match destination {
            DestinationType::Queue => {
                let queue = QueueConfiguration { events, filter, id, queue_arn: arn };
                all.queue_configurations.get_or_insert_default().push(queue);
            }
            DestinationType::Topic => {
                let topic = TopicConfiguration { events, filter, id, topic_arn: arn };
                all.topic_configurations.get_or_insert_default().push(topic);
            }
            DestinationType::Function => {
                let function = LambdaFunctionConfiguration { events, filter, id, lambda_function_arn: arn };
                all.lambda_function_configurations.get_or_insert_default().push(function);
            }
        }
    }
    all
}
