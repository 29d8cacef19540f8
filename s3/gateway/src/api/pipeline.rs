//! The pipeline that every S3 request passes through: route, authenticate, normalize, validate,
//! authorize, read the body, call the handler.

use std::sync::Arc;

use axum::{body::Body, response::Response};
use dulse_s3_store::{
    audit::{self, Source},
    auth::policy::document::MAX_POLICY_BYTES,
    data::spool::Spool,
    error::Error,
};
use dulse_shared::{memory::Pool, net::tasks::Tasks};
use futures_util::{StreamExt, TryStreamExt};

use super::{
    admin_api::{AdminApi, is_query},
    authorization::access,
    bucket::{listen::listen, notifications, quota, replication},
    context::{AuthState, Context},
    documents::xml_body,
    errors::{S3Result, s3_error},
    handler::{Handler, Plain, Route},
    object::{post::SuccessAction, put},
    request::{
        body::{RequestBody, in_time},
        budget::Budget,
        form::{Form, is_form},
        head::Head,
        members,
        operation::{BodyKind, Operation},
        origin::RequestOrigin,
        payload::{Content, Data},
        post_policy, slashes,
        spooling::{self, DiskBudget},
    },
    response::{access_log::Entry, keep_alive},
    routes,
    signing::{
        authenticate::{Authenticated, authenticate, authenticate_form},
        sigv4::ChunkVerifier,
    },
};
use crate::gateway::Gateway;

/// The maximum size of a POST upload that is buffered in memory. A larger one is spooled to disk.
fn max_buffered_form_bytes() -> u64 {
    Pool::S3Forms.bytes() / 8
}

pub(super) struct Pipeline {
    pub(super) gateway: Gateway,
    pub(super) admin: &'static AdminApi,
    tasks: Tasks,
    forms: Budget,
    documents: Budget,
    spools: DiskBudget,
}

impl Pipeline {
    pub(super) fn new(gateway: Gateway, admin: &'static AdminApi, tasks: Tasks) -> Self {
        let forms = Budget::new(Pool::S3Forms.bytes(), max_buffered_form_bytes());
        let documents = Budget::new(Pool::S3Documents.bytes(), xml_body::MAX_XML_BYTES);
        let spools = DiskBudget::default();
        Self { gateway, admin, tasks, forms, documents, spools }
    }

    /// Serves one request, and records everything that it commits in the request's line of the
    /// access log.
    pub(super) fn serve(
        &self,
        head: Head,
        body: &RequestBody,
        entry: &mut Entry,
    ) -> impl Future<Output = S3Result<Response>> {
        audit::recorded(entry.recorder(), Source::Request, self.dispatch(head, body, entry))
    }

    async fn dispatch(
        &self,
        head: Head,
        body: &RequestBody,
        entry: &mut Entry,
    ) -> S3Result<Response> {
        if self.admin.is_minio_route(&head)
            && Box::pin(self.admin.is_for_minio(&self.gateway, &head)).await?
        {
            let origin = self.origin(entry);
            return (self.admin.serve_minio)(&self.gateway, head, body, origin, entry).await;
        }
        if is_form(&head) {
            entry.operation = "PostObject";
            return Box::pin(self.serve_form(head, body, entry)).await;
        }
        if is_query(&head) {
            let origin = self.origin(entry);
            return (self.admin.serve_query)(&self.gateway, head, body, origin, entry).await;
        }
        let Route { operation, handler } = routes::find(&head)?;
        entry.operation = operation.name;
        let mut caller = authenticate(&self.gateway, &head, Some(operation)).await?;
        let verifier = caller.chunks.take();
        let context = self.admit(head, operation, caller, entry).await?;
        match *handler {
            Handler::Plain(handler) if context.head.method.is_safe() => handler(&context).await,
            // Boxed, because otherwise the future of every GET would be as large as this one.
            handler => Box::pin(self.execute(context, handler, body.clone(), verifier)).await,
        }
    }

    async fn serve_form(
        &self,
        post: Head,
        body: &RequestBody,
        entry: &mut Entry,
    ) -> S3Result<Response> {
        let form =
            in_time(Form::read(post.header("content-type").unwrap_or_default(), body)).await?;
        let mut put = form.to_put(&post)?;
        slashes::trim_head(self.gateway.store(), &mut put).await?;
        entry.key.clone_from(&put.key);
        let caller = authenticate_form(&self.gateway, &form).await?;
        entry.set_caller(&caller.principal);
        let sizes = post_policy::check(&form, &put.bucket, self.gateway.store().clock.wall_secs())?;
        let success = SuccessAction::of(&form, &put, entry.is_tls)?;
        let Route { operation, handler } = routes::find(&put)?;
        let context = self.admit(put, operation, caller, entry).await?;

        let (min_bytes, max_bytes) = sizes.into_inner();
        let size = body.length.unwrap_or(max_bytes).min(max_bytes);
        let (file, len, _charge) = if size <= max_buffered_form_bytes() {
            let reading = form.read_file(body, max_bytes);
            let (file, charge) = self.forms.buffer(&context.principal, body, size, reading).await?;
            let len = file.len() as u64;
            (Body::from(file), len, Some(charge))
        } else {
            let failing = body.clone();
            let chunks =
                form.file_chunks(body, max_bytes).map_err(move |error| failing.fail(error));
            let (file, len) = self.spool(&context, chunks.boxed(), body.clone()).await?;
            (Body::from_stream(file), len, None)
        };
        if len < min_bytes {
            return Err(s3_error!(
                EntityTooSmall,
                "the POST policy requires a file of at least {min_bytes} bytes"
            )
            .with_element("ProposedSize", len)
            .with_element("MinSizeAllowed", min_bytes));
        }
        let mut file = RequestBody::new(file);
        file.length = Some(len);
        success.respond(self.execute(context, *handler, file, None).await?)
    }

    /// Spools `data`, the content of `body`, to learn its size. Returns a stream of the same
    /// content, and that size.
    async fn spool(
        &self,
        context: &Context,
        data: Data,
        body: RequestBody,
    ) -> S3Result<(Data, u64)> {
        let spool = Spool::new(self.gateway.local_volumes.as_deref());
        let charge = self.spools.open(&context.principal);
        spooling::receive(data, body, spool, charge, |size| quota::check_part(context, size)).await
    }

    fn origin(&self, entry: &Entry) -> RequestOrigin {
        let now_secs = self.gateway.store().clock.wall_secs();
        RequestOrigin {
            remote: entry.remote,
            is_behind_proxy: entry.is_behind_proxy,
            is_tls: entry.is_tls,
            now_secs,
            signing: None,
        }
    }

    pub(super) async fn admit(
        &self,
        mut head: Head,
        operation: &'static Operation,
        Authenticated { principal, signing, .. }: Authenticated,
        entry: &mut Entry,
    ) -> S3Result<Context> {
        entry.set_caller(&principal);
        head.normalize()?;
        // Do not log or count a request with an unknown subresource as the plain operation for its
        // method.
        members::check_query(&head, operation).inspect_err(|_| entry.operation = "Unknown")?;
        members::check_headers(&head, operation)?;
        slashes::trim_head(self.gateway.store(), &mut head).await?;
        entry.key.clone_from(&head.key);
        let mut context = Context {
            gateway: self.gateway.clone(),
            requester: notifications::requester(&head, entry),
            head,
            operation,
            principal,
            origin: RequestOrigin { signing, ..self.origin(entry) },
            auth_state: AuthState::default(),
            document: None,
            additions: Arc::default(),
        };
        if operation.body == BodyKind::Copied {
            Box::pin(put::resolve_plus_in_source(&mut context)).await?;
        }
        entry.note_reads(&context.head);
        if !operation.is_authorized_with_body() {
            authorize(&mut context).await?;
        }
        Ok(context)
    }

    /// Reads the body in the form that the handler takes, and calls the handler.
    async fn execute(
        &self,
        mut context: Context,
        handler: Handler,
        body: RequestBody,
        verifier: Option<ChunkVerifier>,
    ) -> S3Result<Response> {
        let content = || Content::new(&context.head, context.operation, body.clone(), verifier);
        let response = match handler {
            Handler::Listener => {
                return Box::pin(listen(context, self.gateway.clone(), &self.tasks)).await;
            }
            Handler::Plain(handler) => {
                let content = content()?;
                return self.execute_without_body(context, handler, content).await;
            }
            Handler::Upload(handler) => {
                let measure = |data| self.spool(&context, data, body.clone());
                handler(&context, content()?.into_payload(measure).await?).await
            }
            Handler::Xml(handler) => {
                let content = content()?;
                let size = xml_body::expected_size(&content)?;
                let reading = xml_body::read(content, size);
                let (mut document, _charge) =
                    self.documents.buffer(&context.principal, &body, size, reading).await?;
                slashes::trim_document(context.store(), document.as_mut()).await?;
                context.document = document;
                if context.operation.is_authorized_with_body() {
                    authorize(&mut context).await?;
                }
                handler(&context).await
            }
            Handler::Policy(handler) => {
                let text = in_time(content()?.read(MAX_POLICY_BYTES as u64)).await?;
                let cause = || format!("it exceeds the limit of {MAX_POLICY_BYTES} bytes");
                handler(&context, text.ok_or_else(|| Error::MalformedPolicy(cause()))?).await
            }
        };
        Ok(context.additions.apply(response?))
    }

    /// Calls a handler that takes no body. These include copies, which can outlast a client's read
    /// timeout, so the connection is kept alive meanwhile.
    async fn execute_without_body(
        &self,
        context: Context,
        handler: Plain,
        content: Content,
    ) -> S3Result<Response> {
        if !in_time(content.ends_at_once()).await? {
            let name = context.operation.name;
            return Err(s3_error!(UnexpectedContent, "{name} takes no request body"));
        }
        let additions = context.additions.clone();
        let silence = keep_alive::silence_for(&context.head);
        let work = async move { Ok(context.additions.apply(handler(&context).await?)) };
        keep_alive::respond(Box::pin(audit::inherited(work)), silence, &additions, &self.tasks)
            .await
    }
}

async fn authorize(context: &mut Context) -> S3Result<()> {
    access::check(context).await?;
    replication::refuse_loop(context)?;
    context.confine_to_bucket();
    Ok(())
}
